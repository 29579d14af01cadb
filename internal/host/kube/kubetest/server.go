package kubetest

import (
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
)

// Namespace is the namespace of all objects.
const Namespace = "shop"

// The endpoints of a Service are in objects that have its name in a label.
const (
	endpointSlices = "endpointslices"
	serviceLabel   = "kubernetes.io/service-name"
)

// maxSecret limits the data of a Secret.
const maxSecret = 1 << 20

// Server is a fake API server.
type Server struct {
	Account string // directory of a pod's service account: token, ca.crt, namespace

	t    testing.TB
	http *httptest.Server

	mu        sync.Mutex
	token     string                    // the valid one; guarded by mu
	version   int                       // version of the last change; guarded by mu
	objects   map[string]map[string]any // by resource/name; guarded by mu
	intercept func(*http.Request) *Answer
	calls     []string // method and resource/name of each; guarded by mu
}

// Answer replaces the server's own answer.
type Answer struct {
	Code       int
	RetryAfter string
	Body       string // "": a Status object
}

// Start starts a server that stops at the end of the test.
func Start(t testing.TB) *Server {
	t.Helper()
	return StartAt(t, "127.0.0.1:0")
}

// Host is a name in the certificate of every server, besides loopback.
const Host = "example.com"

// StartAt starts a server at a TCP address. If that is not loopback, clients must connect by the name Host.
func StartAt(t testing.TB, addr string) *Server {
	t.Helper()
	listener, err := net.Listen("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	s := &Server{Account: t.TempDir(), t: t, objects: make(map[string]map[string]any)}
	s.http = &httptest.Server{Listener: listener, Config: &http.Server{Handler: http.HandlerFunc(s.serve)}}
	s.http.StartTLS()
	t.Cleanup(s.http.Close)
	s.write("ca.crt", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s.http.Certificate().Raw})))
	s.write("namespace", Namespace)
	s.Renew()
	return s
}

func (s *Server) write(name, text string) {
	if err := os.WriteFile(filepath.Join(s.Account, name), []byte(text), 0o600); err != nil {
		s.t.Error(err)
	}
}

// Env looks up a variable in the environment that a pod would have.
func (s *Server) Env(name string) (string, bool) {
	at := s.http.Listener.Addr().(*net.TCPAddr)
	switch name {
	case "KUBERNETES_SERVICE_HOST":
		return at.IP.String(), true
	case "KUBERNETES_SERVICE_PORT":
		return strconv.Itoa(at.Port), true
	}
	return "", false
}

// Expire makes the pod's token invalid. Renew replaces it.
func (s *Server) Expire() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.token = ""
}

// Renew gives the pod a new valid token, as the kubelet does.
func (s *Server) Renew() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.version++
	s.token = "token-" + strconv.Itoa(s.version)
	s.write("token", s.token+"\n")
}

// Intercept calls answer before every request; if it returns nil, the server answers.
func (s *Server) Intercept(answer func(*http.Request) *Answer) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.intercept = answer
}

// Scale sets the number of replicas of a StatefulSet, and creates it if missing.
func (s *Server) Scale(name string, replicas int) { s.ScaleFrom(name, 0, replicas) }

// ScaleFrom is Scale for a StatefulSet whose pods are numbered from first on.
func (s *Server) ScaleFrom(name string, first, replicas int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	generation := 1
	if had, ok := s.objects["statefulsets/"+name]; ok {
		generation += had["metadata"].(map[string]any)["generation"].(int)
	}
	s.keep("statefulsets/"+name, map[string]any{
		"apiVersion": "apps/v1", "kind": "StatefulSet",
		"metadata": map[string]any{"name": name, "namespace": Namespace, "generation": generation},
		"spec":     map[string]any{"replicas": replicas, "ordinals": map[string]any{"start": first}, "serviceName": name + "-headless"},
		"status":   map[string]any{"replicas": replicas},
	})
}

// SetSecret sets the data of a Secret, and creates it if missing.
func (s *Server) SetSecret(name string, data map[string][]byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.keep("secrets/"+name, map[string]any{
		"apiVersion": "v1", "kind": "Secret", "metadata": map[string]any{"name": name, "namespace": Namespace}, "data": maps.Clone(data),
	})
}

// Pod is a pod behind a Service.
type Pod struct {
	Name, IP           string
	Ready, Terminating bool
}

// SetEndpoints sets the pods behind a Service with publishNotReadyAddresses.
func (s *Server) SetEndpoints(service string, pods ...Pod) {
	s.mu.Lock()
	defer s.mu.Unlock()
	endpoints := []any{}
	for _, p := range pods {
		endpoints = append(endpoints, map[string]any{
			"addresses": []string{p.IP}, "targetRef": map[string]any{"kind": "Pod", "namespace": Namespace, "name": p.Name},
			"conditions": map[string]any{"ready": true, "serving": p.Ready, "terminating": p.Terminating},
		})
	}
	s.keep(endpointSlices+"/"+service, map[string]any{
		"metadata":    map[string]any{"name": service + "-abcde", "namespace": Namespace, "labels": map[string]any{serviceLabel: service}},
		"addressType": "IPv4", "endpoints": endpoints,
	})
}

// Delete deletes an object, given as "secrets/NAME".
func (s *Server) Delete(object string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.objects, object)
}

// Secret returns the data of a Secret; nil if there is none.
func (s *Server) Secret(name string) map[string][]byte {
	var o struct {
		Data map[string][]byte `json:"data"`
	}
	if err := json.Unmarshal([]byte(s.Object("secrets/"+name)), &o); err != nil {
		s.t.Error(err)
	}
	return o.Data
}

// Object returns an object as JSON, "null" if there is none.
func (s *Server) Object(object string) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	b, err := json.Marshal(s.objects[object])
	if err != nil {
		s.t.Error(err)
	}
	return string(b)
}

// Calls returns the requests so far, as "GET secrets/NAME".
func (s *Server) Calls() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return append([]string(nil), s.calls...)
}

// keep stores an object under a new version. The caller holds s.mu.
func (s *Server) keep(key string, object map[string]any) {
	s.version++
	meta := object["metadata"].(map[string]any)
	meta["resourceVersion"] = strconv.Itoa(s.version)
	if meta["uid"] == nil {
		meta["uid"] = fmt.Sprintf("uid-%d", s.version)
	}
	s.objects[key] = object
}

func (s *Server) serve(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(io.LimitReader(r.Body, 4<<20))
	if err != nil {
		return // the client has disconnected
	}
	resource := r.URL.Path
	for _, group := range []string{"/api/v1", "/apis/apps/v1", "/apis/discovery.k8s.io/v1"} {
		resource = strings.TrimPrefix(resource, group+"/namespaces/"+Namespace+"/")
	}
	s.mu.Lock()
	s.calls = append(s.calls, r.Method+" "+resource)
	intercept, token := s.intercept, s.token
	s.mu.Unlock()
	if intercept != nil {
		if a := intercept(r); a != nil {
			a.write(w)
			return
		}
	}
	if token == "" || r.Header.Get("Authorization") != "Bearer "+token {
		fail(w, http.StatusUnauthorized, "Unauthorized", "Unauthorized")
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case r.Method == http.MethodGet && resource == endpointSlices:
		items := []any{}
		service, _ := strings.CutPrefix(r.URL.Query().Get("labelSelector"), serviceLabel+"=")
		if slice := s.objects[endpointSlices+"/"+service]; slice != nil {
			items = append(items, slice)
		}
		succeed(w, http.StatusOK, map[string]any{"kind": "EndpointSliceList", "apiVersion": "discovery.k8s.io/v1", "metadata": map[string]any{}, "items": items})
	case r.Method == http.MethodGet && s.objects[resource] != nil:
		succeed(w, http.StatusOK, s.objects[resource])
	case r.Method == http.MethodGet, r.Method == http.MethodPut && s.objects[resource] == nil:
		kind, name, _ := strings.Cut(resource, "/")
		fail(w, http.StatusNotFound, "NotFound", fmt.Sprintf("%s %q not found", kind, name))
	case r.Method == http.MethodPost && resource == "secrets", r.Method == http.MethodPut && strings.HasPrefix(resource, "secrets/"):
		s.change(w, r.Method, resource, body)
	default:
		fail(w, http.StatusMethodNotAllowed, "MethodNotAllowed", "the server does not allow this method on the requested resource")
	}
}

// change creates or replaces a Secret. The caller holds s.mu.
func (s *Server) change(w http.ResponseWriter, method, resource string, body []byte) {
	var object map[string]any
	var secret struct {
		Metadata struct {
			Name            string `json:"name"`
			ResourceVersion string `json:"resourceVersion"`
		} `json:"metadata"`
		Data map[string][]byte `json:"data"`
	}
	if json.Unmarshal(body, &object) != nil || json.Unmarshal(body, &secret) != nil || object["metadata"] == nil {
		fail(w, http.StatusBadRequest, "BadRequest", "the object provided is unrecognized")
		return
	}
	name, size := secret.Metadata.Name, 0
	for _, value := range secret.Data {
		size += len(value)
	}
	if size > maxSecret {
		fail(w, http.StatusUnprocessableEntity, "Invalid", fmt.Sprintf("Secret %q is invalid: data: Too long: may not be more than %d bytes", name, maxSecret))
		return
	}
	key, code := "secrets/"+name, http.StatusOK
	there := s.objects[key]
	if method == http.MethodPost {
		if there != nil {
			fail(w, http.StatusConflict, "AlreadyExists", fmt.Sprintf("secrets %q already exists", name))
			return
		}
		code = http.StatusCreated
	} else if version := secret.Metadata.ResourceVersion; key != resource || version != "" && version != there["metadata"].(map[string]any)["resourceVersion"] {
		fail(w, http.StatusConflict, "Conflict", fmt.Sprintf("Operation cannot be fulfilled on secrets %q: the object has been modified; please apply your changes to the latest version and try again", name))
		return
	}
	s.keep(key, object)
	succeed(w, code, object)
}

func succeed(w http.ResponseWriter, code int, object any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(code)
	_ = json.NewEncoder(w).Encode(object) // the client has disconnected
}

// fail responds with a Status object.
func fail(w http.ResponseWriter, code int, reason, message string) {
	succeed(w, code, map[string]any{
		"kind": "Status", "apiVersion": "v1", "metadata": map[string]any{}, "status": "Failure", "message": message, "reason": reason, "code": code,
	})
}

func (a *Answer) write(w http.ResponseWriter) {
	if a.RetryAfter != "" {
		w.Header().Set("Retry-After", a.RetryAfter)
	}
	if a.Body == "" {
		fail(w, a.Code, http.StatusText(a.Code), http.StatusText(a.Code))
		return
	}
	w.WriteHeader(a.Code)
	_, _ = io.WriteString(w, a.Body) // the client has disconnected
}

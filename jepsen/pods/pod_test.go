//go:build linux

package pods

import (
	"cmp"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/manykv/manykv/internal/host/kube/kubetest"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/jepsen/testbed"
)

const (
	stepTimeout = 3 * time.Minute // timeout of every step of a pod
	long        = 5 * time.Second // longer waits are logged with their reason
)

// pod is a pod from its start to its end. The next one of the same name gets its files, but a new address.
type pod struct {
	name, end, ip string
	root          string // the folder that is / in its container
	of            template
	container     container
	env, args     []string

	process *testbed.Process
	log     *os.File
	began   time.Time
	ready   time.Duration // after began; 0: not yet

	terminated chan error // receives the result of the pod's stop; nil until the pod is deleted
}

func (k *kubernetes) newPod(name string, of template) *pod {
	k.t.Helper()
	if k.started == k.maxPods {
		k.t.Fatalf("the test starts more than %d pods, want a higher limit for open", k.maxPods)
	}
	end := endOf(k.started)
	k.started++
	p := &pod{name: name, end: end, ip: k.net.Addr(end).String(), root: filepath.Join(k.dir, "pods", name), of: of, container: of.Spec.Containers[0]}
	port, _ := k.api.Env("KUBERNETES_SERVICE_PORT")
	var err error
	p.env, err = p.container.environment([]string{"KUBERNETES_SERVICE_HOST=" + kubetest.Host, "KUBERNETES_SERVICE_PORT=" + port}, map[string]string{
		"metadata.name": name, "metadata.namespace": kubetest.Namespace, "status.podIP": p.ip,
		"metadata.labels['topology.kubernetes.io/zone']": "zone-" + name[len(name)-1:],
	})
	testkit.Must(k.t, err)
	for _, arg := range p.container.Args {
		p.args = append(p.args, expand(arg, p.env))
	}

	account := filepath.Join(p.root, "var/run/secrets/kubernetes.io/serviceaccount")
	testkit.Must(k.t, os.MkdirAll(account, 0o755))
	testkit.Must(k.t, os.MkdirAll(filepath.Join(p.root, "etc"), 0o755))
	files := map[string]string{filepath.Join(p.root, "etc/resolv.conf"): fmt.Sprintf("search %s.svc.cluster.local svc.cluster.local cluster.local\nnameserver %s\noptions ndots:5\n", kubetest.Namespace, k.net.Addr(here))}
	for _, name := range []string{"token", "ca.crt", "namespace"} {
		b, err := os.ReadFile(filepath.Join(k.api.Account, name))
		testkit.Must(k.t, err)
		files[filepath.Join(account, name)] = string(b)
	}
	for name, text := range files {
		testkit.Must(k.t, os.WriteFile(name, []byte(text), 0o644))
	}
	at := filepath.Join(p.root, "manykv")
	testkit.Must(k.t, os.RemoveAll(at))
	testkit.Must(k.t, os.Link(k.image, at))
	k.mount(p)
	return p
}

// start starts the StatefulSet's pod with an ordinal.
func (k *kubernetes) start(ordinal int) *pod {
	k.t.Helper()
	p := k.newPod(k.set.Metadata.Name+"-"+strconv.Itoa(ordinal), k.set.Spec.Template)
	var err error
	p.log, err = os.OpenFile(filepath.Join(k.logs, p.name+".log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	testkit.Must(k.t, err)
	p.process = &testbed.Process{Name: p.name, Thread: func(f func() error) error { return k.net.Do(p.end, f) }, Command: func() *exec.Cmd {
		cmd := p.command(p.args...)
		cmd.Stdout, cmd.Stderr = p.log, p.log
		return cmd
	}}
	p.began = time.Now()
	testkit.Must(k.t, p.process.Start())
	if ordinal == len(k.pods) {
		k.pods = append(k.pods, p)
	}
	k.pods[ordinal] = p
	k.enforce()
	return p
}

// stop deletes pods at the same time, and waits for their end.
func (k *kubernetes) stop(pods ...*pod) {
	k.t.Helper()
	k.terminate(pods...)
	for _, p := range pods {
		k.awaitEnd(p)
	}
}

// terminate marks pods as terminating, and sends them SIGTERM as the kubelet does.
func (k *kubernetes) terminate(pods ...*pod) {
	for _, p := range pods {
		p.terminated = make(chan error, 1)
	}
	k.publish()
	for _, p := range pods {
		go func() {
			p.terminated <- p.process.Stop(min(stepTimeout, time.Duration(p.of.Spec.TerminationGracePeriodSeconds)*time.Second))
		}()
	}
}

// awaitEnd waits for the end of a terminating pod. The test fails if it needs SIGKILL after the grace period.
func (k *kubernetes) awaitEnd(p *pod) {
	k.t.Helper()
	err := <-p.terminated
	k.ended(p)
	testkit.Must(k.t, err)
}

// inService reports whether the pod is a ready endpoint of the Service for clients.
func (p *pod) inService() bool { return p.ready > 0 && p.terminated == nil }

func (k *kubernetes) ended(p *pod) {
	k.disconnect(p)
	testkit.Must(k.t, p.log.Close())
	if err := p.process.Deaths(); err != nil {
		k.t.Fatal(err)
	}
}

// await waits until the readiness probes of pods succeed.
func (k *kubernetes) await(pods ...*pod) {
	k.t.Helper()
	for _, p := range pods {
		k.until(p, p.container.ReadinessProbe.HTTPGet.Path, func(code int, _ string) bool { return code == http.StatusOK })
		p.ready = time.Since(p.began)
	}
}

// until repeats a request to a pod until the response is right, and returns its body.
func (k *kubernetes) until(p *pod, path string, right func(code int, text string) bool) string {
	k.t.Helper()
	caller := http.Client{Timeout: 5 * time.Second}
	defer caller.CloseIdleConnections()
	url, said := "http://"+p.address(p.container.ReadinessProbe.HTTPGet.Port)+path, ""
	for began := time.Now(); time.Since(began) < stepTimeout; <-time.After(20 * time.Millisecond) { // polls a real process
		answer, err := caller.Get(url)
		if err != nil {
			said = err.Error()
			continue
		}
		b, err := io.ReadAll(answer.Body)
		_ = answer.Body.Close()
		if err == nil && right(answer.StatusCode, string(b)) {
			if took := time.Since(began); took > long {
				last, _, _ := strings.Cut(said, "\n")
				k.t.Logf("%s: waited %.1f s for %s; previous response: %s", p.name, took.Seconds(), path, last)
			}
			return string(b)
		}
		said = answer.Status + ": " + string(b)
	}
	k.t.Fatalf("%s: %s after %v: %s", p.name, url, stepTimeout, cmp.Or(said, "no response"))
	return ""
}

func (p *pod) address(port string) string { return net.JoinHostPort(p.ip, p.port(port)) }

// port returns the number of a port that is given by name or number.
func (p *pod) port(port string) string {
	for _, known := range p.container.Ports {
		if known.Name == port {
			return strconv.Itoa(known.ContainerPort)
		}
	}
	return port
}

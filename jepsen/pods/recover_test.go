//go:build linux

package pods

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/jepsen/testbed"
)

// TestRecover loses a majority, and then runs the commands of the manual as pasted.
func TestRecover(t *testing.T) {
	if *program == "" {
		t.Skip("needs a program: `make test-pods`")
	}
	manual, err := os.ReadFile("../../docs/kubernetes.md")
	testkit.Must(t, err)
	block := regexp.MustCompile("(?s)### A majority is lost.*?```\n(.*?)```").FindSubmatch(manual)[1]
	for survivors, lost := range map[string][]int{"0 2": {1}, "2": {0, 1}} {
		t.Run("survivors "+survivors, func(t *testing.T) {
			k := open(t, "testdata/chart.yaml", 16)
			t.Cleanup(k.end)
			k.certificates()
			replicas := k.set.Spec.Replicas
			k.api.Scale(k.set.Metadata.Name, replicas)
			k.startAll("the old cluster", replicas, 0)
			k.exec(k.pods[0], "set", "files", "k", "precious", "--create")
			k.exec(k.pods[0], "status", "--wait=1m") // until every replica has the key
			k.loseVolumes(lost)

			out := k.paste(strings.Replace(string(block), " 0 2 ", " "+survivors+" ", 1), "\nrecover\n", (&tools{kubernetes: k}).answer)
			if !strings.HasSuffix(out, "\nfiles\n") {
				t.Errorf("the commands printed\n%s\nwant the bucket at the end", out)
			}
			if got := k.exec(k.pods[2], "get", "files", "k"); strings.TrimSpace(got) != "precious" {
				t.Errorf("got %q from the new cluster, want the old one's value", got)
			}
			k.stop(k.pods...)
		})
	}
}

// loseVolumes restarts pods with empty volumes. If they are a majority, pods and status must point to the way out.
func (k *kubernetes) loseVolumes(ordinals []int) {
	for _, i := range ordinals {
		testkit.Must(k.t, testbed.Kill(k.pods[i].process))
		k.ended(k.pods[i])
		testkit.Must(k.t, os.RemoveAll(k.claim(fmt.Sprint("data-", k.pods[i].name))))
	}
	for _, i := range ordinals {
		k.start(i)
	}
	k.publish()
	if len(ordinals) == 1 {
		return
	}
	p := k.pods[ordinals[0]]
	text := k.until(p, "/readyz", func(code int, text string) bool {
		return code != http.StatusOK && strings.Contains(text, "manykv recover")
	})
	if strings.Contains(text, "node replace") {
		k.t.Errorf("an empty pod recommends what cannot work: %s", text)
	}
	status := k.run(k.pods[2], "status")
	<-status.ended
	if !strings.Contains(status.out.String(), "manykv recover") {
		k.t.Errorf("status does not mention the way out:\n%s", &status.out)
	}
}

// claim returns the folder of a StatefulSet's claim.
func (k *kubernetes) claim(name string) string {
	return filepath.Join(k.dir, "pods", strings.TrimPrefix(name, "data-"), "data")
}

// toolSocket is the variable that makes the test's program act as kubectl or helm.
const toolSocket = "MANYKV_TEST_TOOL_SOCKET"

// toolCall is a run of kubectl or helm, which the test answers with its output.
type toolCall struct {
	Args  []string
	Input []byte
}

func forwardTool(socket string) (exitCode int) {
	call := toolCall{Args: append([]string{filepath.Base(os.Args[0])}, os.Args[1:]...)}
	conn, err := net.Dial("unix", socket)
	if err == nil && slices.Contains(call.Args, "-") {
		call.Input, err = io.ReadAll(os.Stdin)
	}
	if err == nil {
		err = json.NewEncoder(conn).Encode(call)
	}
	if err == nil {
		_, err = io.Copy(os.Stdout, conn)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return 0
}

// paste runs commands in the repository's root, and returns their output. answer simulates kubectl and helm.
func (k *kubernetes) paste(commands, input string, answer func(toolCall) string) string {
	dir, err := os.MkdirTemp("", "tools") // the path of a socket must be short
	testkit.Must(k.t, err)
	defer os.RemoveAll(dir)
	self, err := os.Executable()
	testkit.Must(k.t, err)
	for _, name := range []string{"kubectl", "helm"} {
		testkit.Must(k.t, os.Symlink(self, filepath.Join(dir, name)))
	}
	l, err := net.Listen("unix", filepath.Join(dir, "socket"))
	testkit.Must(k.t, err)
	defer l.Close()
	var out bytes.Buffer
	cmd := exec.CommandContext(k.t.Context(), "bash", "-c", commands)
	cmd.Dir = "../.."
	cmd.Stdin = strings.NewReader(input)
	cmd.Stdout = &out
	cmd.Stderr = &out
	cmd.Env = append(os.Environ(), "PATH="+dir+":"+os.Getenv("PATH"), toolSocket+"="+l.Addr().String())
	ended := make(chan error, 1)
	go func() {
		ended <- cmd.Run()
		l.Close()
	}()
	for {
		conn, err := l.Accept()
		if err != nil {
			break
		}
		func() {
			defer conn.Close()
			var call toolCall
			testkit.Must(k.t, json.NewDecoder(conn).Decode(&call))
			fmt.Fprint(conn, answer(call))
		}()
	}
	if err := <-ended; err != nil {
		k.t.Fatalf("%v\n%s", err, &out)
	}
	return out.String()
}

// tools simulates the commands of kubectl and helm that a recovery uses.
type tools struct {
	*kubernetes
	recovery *job
	phase    string // its pod's phase
	mounts   []string
}

func (k *tools) answer(call toolCall) string {
	line, args := strings.Join(call.Args, " "), call.Args
	switch is := func(prefix string) bool { return strings.HasPrefix(line, prefix) }; {
	case strings.HasSuffix(line, ".image}"):
		return "manykv:latest"
	case strings.HasSuffix(line, ".storage}"):
		_, err := os.Stat(k.claim(args[3]))
		testkit.Must(k.t, err)
		return "10Gi"
	case strings.HasSuffix(line, ".status.phase}"):
		if k.phase == "" && len(k.recovery.ended) > 0 {
			k.phase = map[bool]string{true: "Succeeded", false: "Failed"}[<-k.recovery.ended == nil]
		}
		return k.phase
	case is("kubectl get "): // a field that is not set, or an object that does not exist
	case is("kubectl scale statefulset " + k.set.Metadata.Name + " --replicas=0"):
		k.api.Scale(k.set.Metadata.Name, 0)
		k.stop(k.pods...)
		k.pods = nil
	case is("kubectl create -f -"):
		k.create(call.Input)
	case is("kubectl logs "):
		return k.recovery.out.String()
	case is("kubectl delete pod "):
		k.deletePod()
	case is("helm install "):
		k.installAs(args[2])
	case is("kubectl exec " + k.set.Metadata.Name + "-0 -- /manykv "):
		return k.exec(k.pods[0], args[5:]...)
	default:
		k.t.Fatalf("the test does not know the command %s", line)
	}
	return ""
}

// create creates a claim, or starts a pod with its claims.
func (k *tools) create(manifest []byte) {
	o := decodeAll[object](k.t, manifest)[0]
	if o.Kind == "PersistentVolumeClaim" {
		testkit.Must(k.t, os.MkdirAll(k.claim(o.Metadata.Name), 0o755))
		return
	}
	of := decodeAll[template](k.t, manifest)[0]
	p := k.newPod(o.Metadata.Name, of)
	for _, m := range p.container.VolumeMounts {
		claim := of.Spec.Volumes[slices.IndexFunc(of.Spec.Volumes, func(v volume) bool { return v.Name == m.Name })].PersistentVolumeClaim.ClaimName
		if claim == "" {
			continue
		}
		at := filepath.Join(p.root, m.MountPath)
		testkit.Must(k.t, syscall.Mount(k.claim(claim), at, "", syscall.MS_BIND, ""))
		k.mounts = append(k.mounts, at)
		k.t.Cleanup(func() { _ = syscall.Unmount(at, syscall.MNT_DETACH) }) // if the test fails
		testkit.Must(k.t, os.Chown(at, 0, int(of.Spec.SecurityContext.FSGroup)))
		testkit.Must(k.t, os.Chmod(at, 0o775))
		if m.ReadOnly {
			testkit.Must(k.t, syscall.Mount("", at, "", syscall.MS_BIND|syscall.MS_REMOUNT|syscall.MS_RDONLY, ""))
		}
	}
	k.recovery, k.phase = k.run(p, p.args...), ""
}

func (k *tools) deletePod() {
	for _, at := range k.mounts {
		testkit.Must(k.t, syscall.Unmount(at, 0))
	}
	k.recovery, k.mounts = nil, nil
}

// installAs starts the chart's objects under another release name, and waits until the pods are ready.
func (k *tools) installAs(release string) {
	chart, err := os.ReadFile("testdata/chart.yaml")
	testkit.Must(k.t, err)
	k.objects = decodeAll[object](k.t, bytes.ReplaceAll(chart, []byte(k.set.Metadata.Name), []byte(release)))
	k.set = one(k.t, k.objects, "StatefulSet")
	k.certificates()
	k.api.Scale(release, k.set.Spec.Replicas)
	k.startAll("the recovered cluster", k.set.Spec.Replicas, 0)
}

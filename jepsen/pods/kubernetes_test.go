//go:build linux

package pods

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/host/kube/kubetest"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/jepsen/sim/dns"
	"github.com/manykv/manykv/jepsen/vnet"
)

const (
	here = "kubernetes" // the network end with the name server, the API and the clients
	echo = "echo"       // the network end of an echo server
	// dnsCacheTime is how long CoreDNS caches a response, including that a name does not exist.
	dnsCacheTime = 30 * time.Second
)

// kubernetes simulates the parts of Kubernetes that pods interact with.
type kubernetes struct {
	t     *testing.T
	dir   string
	logs  string // the folder with the logs
	image string // the binary for new pods
	net   *vnet.Network
	names *dns.Server
	api   *kubetest.Server
	host  *machine
	proxy proxy

	objects []object
	set     object // the StatefulSet
	pods    []*pod // the StatefulSet's pods, by ordinal
	jobs    []*pod
	started int // number of pods so far, including those of jobs
	maxPods int // limit of started, because addresses are not reused
}

// open prepares to run the manifests in a file. The test can start up to this number of pods, including restarts and jobs.
func open(t *testing.T, file string, pods int) *kubernetes {
	t.Helper()
	k := &kubernetes{t: t, dir: t.TempDir(), objects: manifests(t, file), maxPods: pods}
	k.logs = cmp.Or(*logs, k.dir)
	testkit.Must(t, os.MkdirAll(k.logs, 0o755))
	k.set = one(t, k.objects, "StatefulSet")
	k.install(*program)
	ends := []string{echo}
	for name := range others {
		if name != here {
			ends = append(ends, name)
		}
	}
	for i := range k.maxPods {
		ends = append(ends, endOf(i))
	}
	var err error
	k.net, err = vnet.Open(vnet.Config{Here: here, Nodes: ends})
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, k.net.Close()) })
	at := k.net.Addr(here).String()
	k.names, err = dns.ServeAt(net.JoinHostPort(at, "53"))
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, k.names.Close()) })
	t.Cleanup(dns.Use(k.names.Addr()))
	k.api = kubetest.StartAt(t, net.JoinHostPort(at, "0"))
	k.names.Set(kubetest.Host, at)
	k.host = watchMachine(k)
	return k
}

// install sets the program that new pods run.
func (k *kubernetes) install(program string) {
	k.t.Helper()
	binary, err := os.ReadFile(program)
	testkit.Must(k.t, err)
	dir, err := os.MkdirTemp(k.dir, "image")
	testkit.Must(k.t, err)
	k.image = filepath.Join(dir, "manykv")
	testkit.Must(k.t, os.WriteFile(k.image, binary, 0o755)) // a copy on the pods' file system, so that they can link it
}

func endOf(i int) string { return fmt.Sprintf("pod %d", i) }

// publish makes the names of Services resolve to the current pods. ClusterIPs are not simulated: names of Services that have
// one resolve to their pods, too. It also updates the endpoints and the proxy.
func (k *kubernetes) publish() {
	k.proxy.update(slices.Clone(k.pods))
	for _, o := range k.objects {
		if o.Kind != "Service" {
			continue
		}
		var addrs []string
		var endpoints []kubetest.Pod
		for _, p := range k.pods {
			if o.Spec.PublishNotReadyAddresses || p.inService() {
				addrs = append(addrs, p.ip)
				endpoints = append(endpoints, kubetest.Pod{Name: p.name, IP: p.ip, Ready: p.ready > 0, Terminating: p.terminated != nil})
			}
		}
		k.api.SetEndpoints(o.Metadata.Name, endpoints...)
		name := o.Metadata.Name + "." + kubetest.Namespace + ".svc"
		k.names.Set(name, addrs...)
		k.names.Set(name+".cluster.local", addrs...)
	}
}

// disconnect drops all packets to a pod's address, so that connections time out instead of being refused.
func (k *kubernetes) disconnect(p *pod) {
	for _, other := range k.ends() {
		k.net.Set(other, p.end, vnet.Link{Cut: true})
	}
}

// isolate also drops packets from a pod, so that others do not notice that it ends: their connections to it stay open.
func (k *kubernetes) isolate(p *pod) {
	k.disconnect(p)
	for _, other := range k.ends() {
		k.net.Set(p.end, other, vnet.Link{Cut: true})
	}
}

// ends returns the network ends that pods communicate with.
func (k *kubernetes) ends() []string {
	all := []string{here}
	for i := range k.maxPods {
		all = append(all, endOf(i))
	}
	return all
}

// mount creates the pod's volumes, or updates those with Secrets. If a Secret is missing, the test fails.
func (k *kubernetes) mount(p *pod) {
	k.t.Helper()
	for _, m := range p.container.VolumeMounts {
		at := filepath.Join(p.root, m.MountPath)
		testkit.Must(k.t, os.MkdirAll(at, 0o755))
		i := slices.IndexFunc(p.of.Spec.Volumes, func(v volume) bool { return v.Name == m.Name })
		if i >= 0 && len(p.of.Spec.Volumes[i].secrets()) > 0 {
			files := make(map[string][]byte)
			for _, name := range p.of.Spec.Volumes[i].secrets() {
				data := k.api.Secret(name)
				if data == nil {
					k.t.Fatalf("%s mounts the Secret %s, which is missing", p.name, name)
				}
				maps.Copy(files, data)
			}
			testkit.Must(k.t, project(at, files, int(p.of.Spec.SecurityContext.FSGroup)))
			continue
		}
		testkit.Must(k.t, os.Chown(at, 0, int(p.of.Spec.SecurityContext.FSGroup))) // a persistent volume
		testkit.Must(k.t, os.Chmod(at, 0o775))
	}
}

// project replaces the content of a volume atomically, as the kubelet does: the files are links into a folder, which is
// replaced.
func project(at string, files map[string][]byte, group int) error {
	const current = "..data"
	before, err := os.Readlink(filepath.Join(at, current))
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	folder, err := os.MkdirTemp(at, "..20")
	if err != nil {
		return err
	}
	errs := []error{os.Chmod(folder, 0o755)}
	for name, b := range files {
		file := filepath.Join(folder, name)
		errs = append(errs, os.WriteFile(file, b, 0o440), os.Chown(file, 0, group))
	}
	next := filepath.Join(at, "..data_tmp")
	errs = append(errs, os.Symlink(filepath.Base(folder), next), os.Rename(next, filepath.Join(at, current)))
	for name := range files {
		if err := os.Symlink(filepath.Join(current, name), filepath.Join(at, name)); !errors.Is(err, os.ErrExist) {
			errs = append(errs, err)
		}
	}
	if before != "" {
		errs = append(errs, os.RemoveAll(filepath.Join(at, before)))
	}
	return errors.Join(errs...)
}

// command runs the program in the pod's file system, of which its user can only write to volumes.
func (p *pod) command(args ...string) *exec.Cmd {
	cmd := exec.Command("/manykv", args...)
	cmd.Dir, cmd.Env = "/", p.env
	user := p.of.Spec.SecurityContext
	cmd.SysProcAttr = &syscall.SysProcAttr{Chroot: p.root, Credential: &syscall.Credential{Uid: user.RunAsUser, Gid: user.RunAsGroup, Groups: []uint32{user.FSGroup}}}
	return cmd
}

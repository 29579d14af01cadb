package guard

import (
	"net"
	"testing"
)

func TestSameMachine(t *testing.T) {
	for _, c := range []struct {
		from, listen string
		forwarded    bool
		want         bool
	}{
		{"127.0.0.1", "0.0.0.0:80", false, true}, // also kubectl port-forward, and other containers of the pod
		{"::1", "[::]:80", false, true},
		{"::ffff:127.0.0.1", "[::]:80", false, true},
		{"127.0.0.1", "127.0.0.1:80", false, true},
		{"127.0.0.6", "[::]:80", false, false}, // an Istio sidecar
		{"127.0.0.6", "127.0.0.1:80", false, false},
		{"10.0.0.1", "10.0.0.1:80", false, false}, // rootlessport, from the container's own address
		{"10.0.0.2", "10.0.0.1:80", false, false},
		{"fe80::1", "[::]:80", false, false},
		{"127.0.0.1", "0.0.0.0:80", true, false},
		{"127.0.0.1", "10.0.0.1:80", true, false},
		{"::1", "[::]:80", true, false},
		{"127.0.0.1", "", true, false},
		{"127.0.0.1", "127.0.0.1:80", true, true}, // published ports do not lead there
		{"::1", "[::1]:80", true, true},
	} {
		if got := sameMachine(net.JoinHostPort(c.from, "50000"), c.listen, c.forwarded); got != c.want {
			t.Errorf("from %s to %s, behind a forwarder: %v: got %v, want %v", c.from, c.listen, c.forwarded, got, c.want)
		}
	}
	for _, unknown := range []string{"", "@", "127.0.0.1", "localhost:80"} {
		if sameMachine(unknown, "127.0.0.1:80", false) {
			t.Errorf("the unknown address %q counts as this machine", unknown)
		}
	}
}

func TestRootlessPodmanIsRecognised(t *testing.T) {
	const root, rootless = "         0          0 4294967295\n", "         0       1000          1\n         1     100000      65536\n"
	for _, c := range []struct {
		name string
		env  map[string]string
		file bool
		uids string
		want bool
	}{
		{"no container", nil, false, root, false},
		{"rootless Podman", map[string]string{"container": "podman"}, true, rootless, true},
		{"rootless Podman with an image that has its own variable", map[string]string{"container": "oci"}, true, rootless, true},
		{"rootless Podman, without /proc", map[string]string{"container": "podman"}, true, "", true},
		{"Podman as root", map[string]string{"container": "podman"}, true, root, false},
		{"Docker", nil, false, root, false},
		{"CRI-O with a user namespace", map[string]string{"KUBERNETES_SERVICE_HOST": "10.96.0.1"}, true, rootless, false},
	} {
		if got := rootlessPodman(func(name string) string { return c.env[name] }, c.file, c.uids); got != c.want {
			t.Errorf("%s: got %v, want %v", c.name, got, c.want)
		}
	}
}

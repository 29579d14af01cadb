package main

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/manykv/manykv/internal/exitcode"
	"github.com/manykv/manykv/internal/testkit"
)

// handmade is a cluster whose nodes a test starts one by one, as the deployment guide does.
type handmade struct {
	*site
	addrs []string // the client knows the first one
}

func newHandmade(t *testing.T, nodes int) *handmade {
	h := &handmade{site: &site{t: t, dir: t.TempDir()}}
	h.must("", "cert", "ca", "--cluster=test")
	for i := range nodes {
		h.addrs = append(h.addrs, net.JoinHostPort(loopback, strconv.Itoa(takePorts(t, 1))))
		h.must("", "cert", "node", fmt.Sprint("n", i+1))
	}
	h.must("", "cert", "client", "client", "--addr", h.addrs[0])
	h.env = []string{"MANYKV_CONFIG=" + filepath.Join(certsDir, clientFile)}
	return h
}

// serve starts the i-th node with the certificate of the given name.
func (h *handmade) serve(i int, name string, flags ...string) *process {
	return h.background(append([]string{
		"server", "--config", os.DevNull, "--data-dir", strconv.Itoa(i), "--listen", h.addrs[i], "--join", strings.Join(h.addrs, ","),
		"--ca-file=certs/ca.crt", "--gossip-key-file=certs/gossip.key",
		"--cert-file=certs/" + name + ".crt", "--key-file=certs/" + name + ".key",
	}, flags...)...)
}

// awaitFailure repeats a command until it fails with all the texts.
func (h *handmade) awaitFailure(line string, texts ...string) {
	h.t.Helper()
	testkit.Eventually(h.t, func() string {
		r := h.inNewProcess("", strings.Fields(line))
		for _, text := range texts {
			if r.code != exitcode.Failed || !strings.Contains(r.stderr, text) {
				return fmt.Sprintf("%s: got %+v, want it to fail with %q", line, r, text)
			}
		}
		return ""
	})
}

func TestFoundersWithACopiedCertificate(t *testing.T) {
	t.Parallel()
	h := newHandmade(t, 2)
	h.serve(0, "n1", "--bootstrap-expect=2")
	h.serve(1, "n1", "--bootstrap-expect=2").says("both have the certificate of n1")
	h.awaitFailure("status --timeout=1s", "both have the certificate of n1", "hint: "+notServingHint)
}

func TestAddingANodeWithACopiedCertificate(t *testing.T) {
	testkit.Slow(t)
	t.Parallel()
	h := newHandmade(t, 3)
	h.serve(0, "n1", "--bootstrap-expect=2")
	h.serve(1, "n2", "--bootstrap-expect=2").says("cluster founded")
	h.serve(2, "n2").says("this node has the certificate of member n2")
	h.awaitFailure("node add "+h.addrs[2], "hint: the node has the certificate of a member")
}

func TestBehindAPortMapping(t *testing.T) {
	testkit.Slow(t)
	t.Parallel()
	h := newHandmade(t, 1)
	advertised := silence(t)
	h.serve(0, "n1", "--bootstrap-expect=1", "--advertise", advertised)
	if r := h.exec("", "set", "b", "k", "v", "--create", "--through"); r.code != 0 {
		t.Fatalf("with --through: got %+v", r)
	}
	h.awaitFailure("get b k --timeout=1s", "hint: n1 answered, but not at the advertised address", "such as "+advertised, "use --through")
	if r := h.exec("", "status", "--wait=1m"); r.code != 0 || !strings.Contains(r.stderr, "use --through") {
		t.Errorf("status: got %+v, want success and a note", r)
	}
}

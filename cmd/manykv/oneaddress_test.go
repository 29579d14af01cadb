package main

import (
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/spf13/cobra"

	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/jepsen/sim/dns"
)

// forwarded is a cluster whose nodes advertise names that only they can resolve. Commands reach it at one forwarded port.
type forwarded struct {
	*site      // runs the commands
	inside     *handmade
	advertised []string
	nodes      []*process
}

func newForwarded(t *testing.T, nodes int) *forwarded {
	nameServer := func() *dns.Server {
		server, err := dns.Serve()
		testkit.Must(t, err)
		t.Cleanup(func() { server.Close() })
		return server
	}
	f := &forwarded{inside: newHandmade(t, nodes), nodes: make([]*process, nodes)}
	private := nameServer()
	f.inside.names = private.Addr()
	for i, addr := range f.inside.addrs {
		name := fmt.Sprintf("n%d.example", i+1)
		private.Set(name, loopback)
		f.advertised = append(f.advertised, strings.Replace(addr, loopback, name, 1))
	}
	env := append([]string{"MANYKV_ADDR=" + forwardPort(t, f.inside.addrs[0])}, f.inside.env...)
	f.site = &site{t: t, dir: f.inside.dir, names: nameServer().Addr(), apart: true, env: env}
	return f
}

func (f *forwarded) serve(i int, flags ...string) {
	f.nodes[i] = f.inside.serve(i, fmt.Sprint("n", i+1), append(flags, "--advertise", f.advertised[i])...)
}

// forwardPort returns an address whose TCP connections lead to another one, as `kubectl port-forward` does.
func forwardPort(t *testing.T, to string) string {
	listener, err := net.Listen("tcp", fmt.Sprintf("%s:%d", loopback, takePorts(t, 1)))
	testkit.Must(t, err)
	var running sync.WaitGroup
	t.Cleanup(func() {
		listener.Close()
		running.Wait()
	})
	pipe := func(dst, src net.Conn) {
		io.Copy(dst, src)
		dst.Close()
	}
	running.Go(func() {
		for {
			in, err := listener.Accept()
			if err != nil {
				return
			}
			out, err := net.Dial("tcp", to)
			if err != nil {
				in.Close()
				continue
			}
			running.Go(func() { pipe(in, out) })
			running.Go(func() { pipe(out, in) })
		}
	})
	return listener.Addr().String()
}

// forwardedStep is a command that must print a text.
type forwardedStep struct {
	before  func()
	line    string
	says    string
	code    int
	polled  bool // it gives nodes little time to answer, so it may need several attempts
	endless bool // it runs until it is stopped
	during  func()
}

func (f *forwarded) take(step forwardedStep, flags ...string) {
	f.t.Helper()
	if step.before != nil {
		step.before()
	}
	args := append(flags, strings.Fields(step.line)...)
	right := func(r result) bool { return r.code == step.code && strings.Contains(r.stdout+r.stderr, step.says) }
	switch {
	case step.endless:
		p := f.background(args...)
		p.says(step.says)
		if step.during != nil {
			step.during()
		}
		p.ends(syscall.SIGTERM)
	case step.polled:
		f.runUntil(right, args...)
	default:
		if r := f.run("", args...); !right(r) {
			f.t.Errorf("%v: got %+v, want exit code %d and %q", args, r, step.code, step.says)
		}
	}
}

func TestEveryCommandThroughOneAddress(t *testing.T) {
	testkit.Slow(t)
	testkit.SkipIfShort(t)
	t.Parallel()
	f := newForwarded(t, 5)
	for i := range 3 {
		f.serve(i, "--bootstrap-expect=3")
	}
	writeFile(t, f.dir, "hello.wasm", []byte(readInRepository(t, "examples/conformance/draft2.wasm")))
	writeFile(t, f.dir, "web.wasm", []byte(readInRepository(t, "wasi/web/testdata/application.wasm")))
	archiveAWrite := func() {
		awaitArchived(t, f.site)
		f.must("", "set", "b", "late", "archived", "--through")
		awaitArchived(t, f.site)
	}
	steps := []forwardedStep{
		{line: "status --wait=1m", says: "all 3 nodes are serving"},
		{line: "status", says: "healthy: 1 node may fail", polled: true},
		{line: "status --json", says: fmt.Sprint(`"cluster_version":`, codec.NewestVersion), polled: true},
		{line: "status --watch=100ms", says: "all 3 nodes are serving", endless: true},
		{line: "node drain n1"}, // from here on, the relay leads nothing
		{line: "node list", says: "active, drained", polled: true},
		{line: "shard list", says: "serving", polled: true},
		{line: "user add client --role admin --bucket *"},
		{line: "user add ann --role read --bucket b"},
		{line: "user set ann --role write --bucket b"},
		{line: "user list", says: "write"},
		{line: "user remove ann"},
		{line: "bucket create b --if-missing"},
		{line: "bucket set b --ordered --wait=1m"},
		{line: "bucket set b --quota=1GiB"},
		{line: "bucket list", says: "b"},
		{line: "set b first one"},
		{line: "set-many b x=1 y=2 z=3"},
		{line: "get b first", says: "one"},
		{line: "get-many b first x", says: "one"},
		{line: "exists b x"},
		{line: "incr b counter 7", says: "7"},
		{line: "cas b lock me --absent"},
		{line: "expire b lock 1h"},
		{line: "delete b counter"},
		{line: "delete-many b y z"},
		{line: "keys b", says: "first"},
		{line: "count b", says: "3"},
		{line: "watch b --present", says: "first", endless: true},
		{line: "export b pairs.jsonl"},
		{line: "import imported pairs.jsonl --create --verify"},
		{line: "copy b copied --create"},
		{line: "bucket rename imported next"},
		{line: "bucket replace next --with copied"},
		{line: "bucket delete next --yes"},
		{line: "bench --duration=100ms --keys=100 --callers=1"},
		{line: "top --json", says: "buckets"},
		{line: "wasm run hello.wasm --create --bucket-map =guest --invoke hello"},
		{line: "wasm serve web.wasm --bucket-map =guest --listen 127.0.0.1:0", says: "msg=serving", endless: true},
		{line: "backup backups/ --verify", says: "backed up and verified"},
		{line: "backup backups/ --follow --interval=200ms", endless: true, during: archiveAWrite},
		{line: "restore backups/ --bucket b --as restored"},
		{line: "get restored late", says: "archived"},
		{line: "check", says: "n3"},
		{line: "debug hash --online", says: "n3"},
		{line: "node undrain n1"},
		{line: "shard regroup --yes"},
		{line: "shard split 1"},
		{before: func() { f.serve(3) }, line: "node add " + f.advertised[3]},
		{line: "shard replicas 4 --yes"},
		{before: func() { f.nodes[3].ends(syscall.SIGKILL) }, line: "status", code: 1, says: "node n4 is unreachable: nothing is listening", polled: true},
		{before: func() { f.serve(4) }, line: "node replace n4 " + f.advertised[4]},
		{line: "node remove n1 --yes"}, // the relay itself
	}
	last := len(steps) - 1
	for _, step := range steps[:last] {
		f.take(step, "--through")
	}
	for _, step := range []forwardedStep{ // these find the relay by themselves
		{line: "status --wait=1m", says: "note: n1, n2, n3, n5 answered, but not at the advertised address"},
		{line: "user list", says: "client"},
		{line: "check", says: "n5"},
	} {
		f.take(step)
	}
	f.take(steps[last], "--through")

	var checkCovered func(cmd *cobra.Command)
	checkCovered = func(cmd *cobra.Command) {
		name := strings.TrimPrefix(cmd.CommandPath(), "manykv ")
		covered := slices.ContainsFunc(steps, func(s forwardedStep) bool { return strings.HasPrefix(s.line+" ", name+" ") })
		// The guest of `wasm watch` takes long to build, and makes the calls of `watch` and `wasm run`.
		if cmd.Flags().Lookup("through") != nil && !cmd.HasSubCommands() && !covered && name != "wasm watch" {
			t.Errorf("no step runs %q", name)
		}
		for _, sub := range cmd.Commands() {
			checkCovered(sub)
		}
	}
	checkCovered(printsTo(io.Discard).root())
}

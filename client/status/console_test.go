package status

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/manykv/manykv/client/status/statustest"
	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/gateway/console"
	"github.com/manykv/manykv/sharding"
)

// TestTheConsoleSaysWhatStatusSays, with instructions to solve problems.
func TestTheConsoleSaysWhatStatusSays(t *testing.T) {
	v := NewView(statustest.NodesSay(t, "no route to host", filling, quarantined), statustest.LeavingN1())
	g := v.Console()
	if got, want := texts(g.Alerts), v.Problems(); len(want) == 0 || !slices.Equal(got, want) {
		t.Errorf("got the alerts %q, want %q", got, want)
	}
	if got, want := texts(g.Notes), texts(v.notes()); len(want) == 0 || !slices.Equal(got, want) {
		t.Errorf("got the notes %q, want %q", got, want)
	}
	if got, want := g.Alerts[0].Command, "manykv status"; got != want {
		t.Errorf("got the command %q for a dead node, want %q", got, want)
	}
	want := []console.Replica{{Node: "n1", Is: "unreachable", Bad: true}, {Node: "n2"}, {Node: "n3", Is: "20 behind (does not vote)"}}
	if got := g.Shards[1].Replicas; !slices.Equal(got, want) {
		t.Errorf("got the replicas %+v, want %+v", got, want)
	}
}

func TestAnAlertSaysHowToStartADeadNode(t *testing.T) {
	v := NewView(statustest.NodesSay(t, "no route to host", filling, quarantined), statustest.LeavingN1())
	if got := v.Console().Alerts[0].Help; !strings.Contains(got, "'manykv server --config FILE'") {
		t.Errorf("got the help %q, want the command that starts a node", got)
	}
	v.HowToStart = func(node sharding.NodeID) string { return fmt.Sprintf("Wake %s.", node) }
	if got, want := v.Console().Alerts[0].Help, "Wake n1. It catches up by itself.\nOnly if its disk is lost"; !strings.HasPrefix(got, want) {
		t.Errorf("got the help %q, want it to begin with %q", got, want)
	}
}

func TestTheConsoleHasOnlyBinaryUnits(t *testing.T) {
	v := NewView(statustest.NodesSay(t, "no route to host", filling, quarantined), statustest.LeavingN1())
	n := &v.Nodes[1]
	n.Disk = coordinator.DiskStatus{State: coordinator.DiskLow, Size: 1 << 40, Free: 3 << 30}
	n.Cache = &Cache{Shortfall: 5 << 20}
	n.Check.Running.Requested, n.Check.Running.Bytes = true, 7<<20
	v.Shards[1].Replicas[2].Received = 9 << 20

	page := fmt.Sprintf("%+v", v.Console())
	for _, want := range []string{"(3 GiB free)", "value_cache_bytes by 5 MiB", "checked 7 MiB", "received 9 MiB"} {
		if !strings.Contains(page, want) {
			t.Errorf("got no %q in %s", want, page)
		}
	}
	if decimal := regexp.MustCompile(`\d [kMGT]B`).FindString(page); decimal != "" {
		t.Errorf("got %q in %s", decimal, page)
	}
}

func TestWhereABrowserFindsAConsole(t *testing.T) {
	for _, c := range []struct{ addr, listens, want string }{
		{"127.0.0.1:7400", "http://127.0.0.1:9400", "http://127.0.0.1:9400"},
		{"n1.example:7400", "https://0.0.0.0:8400", "https://n1.example:8400"},
		{"[2001:db8::1]:7400", "https://:8400", "https://[2001:db8::1]:8400"},
		{"10.0.0.1:7400", "http://[::]:8400", "http://10.0.0.1:8400"},
		{"10.0.0.1:7400", "https://admin.example:8400", "https://admin.example:8400"},
		{"10.0.0.1:7400", "http://localhost:8400", ""},
		{"10.0.0.1:7400", "", ""},
	} {
		n := Node{Addr: c.addr, report: &coordinator.NodeStatus{Console: c.listens}}
		if got := n.consoleURL(); got != c.want {
			t.Errorf("%q on the node at %s: got %q, want %q", c.listens, c.addr, got, c.want)
		}
	}
}

//go:build unix

package jepsen

import (
	"strings"
	"testing"

	"github.com/manykv/manykv/sharding"
)

func TestDemoNoticesUnevenNodes(t *testing.T) {
	m := layoutOf(t, 4, 8)
	if got, err := evenSlots(m); err != nil || got != "12288 to 12288 of 16384" {
		t.Errorf("got %q (%v), want equal shares", got, err)
	}
	m, err := m.WithNode(sharding.Node{ID: "n5", Storage: 5, Addr: "127.0.0.1:1"})
	must(t, err)
	if _, err := evenSlots(m); err == nil || settled(m) == nil {
		t.Error("a node without replicas was accepted")
	}
}

func TestDemoReport(t *testing.T) {
	r := &DemoResult{
		adds:    []Fault{{Kind: AddNode, Nodes: []string{"n4"}, Begin: second, End: 2 * second}},
		samples: []sample{{0, layoutOf(t, 3, 6)}, {2 * second, layoutOf(t, 4, 8)}},
		calls:   []Operation{{Kind: Get, Return: second / 100}, {Kind: Set, Call: second, Return: second + second/4}},
		length:  3 * second,
	}
	checkXML(t, r.Plot())
	text := strings.Join(strings.Fields(r.Text()), " ")
	if want := "3 nodes 100 10ms 10ms 10ms while growing 100 250ms 250ms 250ms 4 nodes 0 "; !strings.Contains(text, want) {
		t.Errorf("got %q, want %q", text, want)
	}
}

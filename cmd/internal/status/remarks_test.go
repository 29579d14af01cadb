package status

import (
	"bytes"
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/manykv/manykv/cmd/internal/terminal"
	"github.com/manykv/manykv/sharding"
)

// in returns a node's answer with its zone and the zones it knows of others.
func in(zone, known, node string) string {
	return strings.Replace(node, `{`, `{"cluster_version":2,"newest_version":2,"zone":"`+zone+`","zones":`+known+`,`, 1)
}

func TestZonesAreShown(t *testing.T) {
	m := leavingN1()
	m.Nodes[0].Leaving, m.Groups[0].Adding, m.Groups[0].Removing = false, "", ""
	answers := []string{in("a", `{"n1":"a","n2":"b","n3":"c"}`, wholeN1), in("b", `{"n1":"old"}`, strings.Replace(wholeN2, `"applied":10,`, `"applied":9,`, 1)), "silence"}
	statuses := nodesSay(t, answers...)
	v := newView(statuses, m)
	if got, want := v.Remarks(), []string{"losing one of these zones costs shards their majority: a (2 shards), b (2 shards)"}; !slices.Equal(got, want) {
		t.Errorf("got  %q\nwant %q", got, want)
	}
	var out bytes.Buffer
	PrintMembers(&terminal.Output{Writer: &out}, v.Members())
	for i, want := range []string{"CERTIFICATE  ZONE", "-            a", "-            b", "-            c"} {
		if line := strings.Split(out.String(), "\n")[i]; !strings.HasSuffix(line, want) {
			t.Errorf("got %q, want it to end with %q", line, want)
		}
	}
	text, err := json.Marshal(v)
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{`"zone":"a"`, `"zone":"b"`, `"zone":"c"`, `"zones_at_risk":[{"zone":"a","shards":[0,1]},{"zone":"b","shards":[0,1]}]`} {
		if !strings.Contains(string(text), want) {
			t.Errorf("got %s, want %s in it", text, want)
		}
	}

	v = newView(nodesSay(t, in("a", `{"n1":"a"}`, wholeN1), in("", `{"n1":"a"}`, wholeN2)), m)
	if got, want := v.Remarks(), "replicas are spread across zones once every node has a zone; missing: n2, n3"; len(got) != 2 || got[1] != want {
		t.Errorf("got %q, want %q last", got, want)
	}
}

func TestAClusterInOneZoneIsNotWarned(t *testing.T) {
	m := leavingN1()
	m.Nodes[0].Leaving, m.Groups[0].Adding, m.Groups[0].Removing = false, "", ""
	zones := `{"n1":"a","n2":"a","n3":"a"}`
	v := newView(nodesSay(t, in("a", zones, wholeN1), in("a", zones, wholeN2), "silence"), m)
	if got := v.Remarks(); len(got) > 0 || len(v.AtRisk) != 1 {
		t.Errorf("got %q, and %v at risk", got, v.AtRisk)
	}
}

// A change of nodes is not complete until the cluster knows all zones, because shards may
// move for them; it is complete if only a plan without zones would move more.
func TestChangesWaitForZones(t *testing.T) {
	m, err := sharding.Found(1, []sharding.Node{{ID: "n1", Storage: 10, Addr: "h:1"}, {ID: "n2", Storage: 11, Addr: "h:2"}, {ID: "n3", Storage: 12, Addr: "h:3"}}, 6, 2)
	if err != nil {
		t.Fatal(err)
	}
	// n1 alone is in zone a, and so has a replica of each shard.
	zones := sharding.Zones{"n1": "a", "n2": "b", "n3": "b"}
	for {
		mv, ok := m.NextMoveIn(zones, nil)
		if !ok {
			break
		}
		if m, err = m.WithMove(mv); err == nil {
			m, err = m.WithMoved(mv.Shard)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	if _, ok := m.NextMove(); !ok {
		t.Fatal("the placement is even without zones, too: this test shows nothing")
	}
	storage := strings.NewReplacer(`"storage":"0a"`, `"storage":"000000000000000a"`)
	for _, c := range []struct{ zone, want string }{
		{"a", ""},
		{"c", "the cluster does not know the zone of n1 yet"},
	} {
		n1 := in(c.zone, `{"n1":"a","n2":"b","n3":"b"}`, storage.Replace(wholeN1))
		ch := &NodeChange{done: func(*View) bool { return true }}
		if got := ch.left(newView(nodesSay(t, n1, wholeN2), m), 0); got != c.want {
			t.Errorf("n1 says that it is in zone %s: got %q, want %q", c.zone, got, c.want)
		}
	}
}

func TestWhoHoldsTheVersionBack(t *testing.T) {
	reads := func(node, more string) string {
		return strings.Replace(node, `{`, `{"cluster_version":1,"newest_version":2,`+more, 1)
	}
	for name, c := range map[string]struct {
		nodes []string
		want  string
	}{
		"all of the first version": {[]string{wholeN1, wholeN2}, ""},
		"a setting and an older program": {[]string{reads(wholeN1, `"allowed_version":1,`), wholeN2},
			"cluster format version 1; the upgrade to version 2 waits for n1 (its setting cluster_version is 1), n2 (its program reads formats up to version 1: update it)"},
		"a node that is down":   {[]string{reads(wholeN1, ""), "silence"}, "cluster format version 1; the upgrade to version 2 waits for n2 (not responding)"},
		"nothing: it will rise": {[]string{reads(wholeN1, ""), reads(wholeN2, "")}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			v := newView(nodesSay(t, c.nodes...), leavingN1())
			if got := v.heldBack(); got != c.want {
				t.Errorf("got  %q\nwant %q", got, c.want)
			}
		})
	}
}

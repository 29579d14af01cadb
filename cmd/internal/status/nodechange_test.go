package status

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/cmd/internal/terminal"
	"github.com/manykv/manykv/sharding"
)

func TestNodesAreThoseOfTheMapAndThoseThatWait(t *testing.T) {
	statuses := nodesSay(t, strings.Replace(wholeN1, `"shards"`, `"members":[
		{"node":"n1","addr":"127.0.0.1:7400","alive":true},{"node":"n5","addr":"127.0.0.1:7405","alive":false},
		{"node":"n4","addr":"127.0.0.1:7404","alive":true}],
		"certificate":{"from":"2990-01-01T00:00:00Z","until":"2999-12-31T23:59:59Z"},"ca":{"from":"1990-01-01T00:00:00Z","until":"1999-12-31T23:59:59Z"},
		"shards"`, 1), strings.Replace(wholeN2, `"state":"serving"`, `"state":"waiting","reason":"another directory"`, 1), "silence")
	v := newView(statuses, leavingN1())
	nodes := v.Members()
	var out bytes.Buffer
	PrintMembers(&terminal.Output{Writer: &out}, nodes)
	want := `NODE  ADDRESS         STORAGE           STATE                REPLICAS  LEADS  VERSION  CERTIFICATE
n1    127.0.0.1:7400  000000000000000a  leaving              2         1      v1       2999-12-31
n2    127.0.0.1:7401  000000000000000b  active, waiting      2         1      v1       -
n3    127.0.0.1:7402  000000000000000c  active, unreachable  0         0      -        -
n4    127.0.0.1:7404  -                 waiting              0         0      -        -

n2: another directory

n1: the CA of its certificate expired on 1999-12-31; new connections fail until it is replaced
`
	if out.String() != want {
		t.Errorf("got\n%s\nwant\n%s", &out, want)
	}
}

func TestLosingACopyIsSaidBeforehand(t *testing.T) {
	nodes := func(n int, leaving string) *sharding.Map {
		m := &sharding.Map{Replicas: 3}
		for i := range n {
			id := sharding.NodeID(fmt.Sprintf("n%d", i+1))
			m.Nodes = append(m.Nodes, sharding.Node{ID: id, Leaving: string(id) == leaving})
		}
		return m
	}
	for _, c := range []struct {
		m    *sharding.Map
		id   sharding.NodeID
		want string
	}{
		{nodes(4, ""), "n4", ""},
		{nodes(3, ""), "n3", "Without n3 only 2 nodes would remain: each shard would have 2 replicas instead of 3."},
		{nodes(4, "n4"), "n3", "Without n3 only 2 nodes would remain: each shard would have 2 replicas instead of 3."},
		{nodes(2, ""), "n2", "Without n2 only 1 node would remain: each shard would have 1 replica instead of 3."},
		{nodes(3, "n3"), "n3", ""}, // already leaving
		{nodes(3, ""), "n9", ""},   // the cluster reports the unknown node
		{nodes(1, ""), "n1", ""},   // and that it is the last node
	} {
		if got := FewerReplicas(c.m, c.id); got != c.want {
			t.Errorf("%d nodes without %s: got %q, want %q", len(c.m.Nodes), c.id, got, c.want)
		}
	}
}

// mapped returns its maps in order; the last one repeats.
type mapped struct {
	scripted
	maps []*sharding.Map
}

func (c *mapped) Nodes(context.Context) (*sharding.Map, error) {
	m := c.maps[0]
	if len(c.maps) > 1 {
		c.maps = c.maps[1:]
	}
	if m == nil {
		return nil, errors.New("nobody answers")
	}
	return m, nil
}

// TestAChangeIsDoneWhenNothingMoves: it waits for moves in progress, pending moves and the
// change itself, and retries if there is no answer.
func TestAChangeIsDoneWhenNothingMoves(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		moving := leavingN1()
		wanted := leavingN1()
		wanted.Groups[0].Adding, wanted.Groups[0].Removing = "", ""
		settled := leavingN1()
		settled.Nodes[0].Leaving = false
		settled.Nodes = settled.Nodes[:2]
		settled.Groups[0].Adding, settled.Groups[0].Removing = "", ""
		c := &mapped{scripted{[][]client.Status{nodesSay(t, wholeN1, wholeN2)}}, []*sharding.Map{moving, nil, wanted, settled}}
		asked := 0
		ch := &NodeChange{done: func(v *View) bool {
			asked++
			return asked == 2 && v.m == settled && v.follows("n1")
		}}
		quiet := &terminal.Terminal{Err: &terminal.Output{Writer: io.Discard}}
		start := time.Now()
		if err := ch.Await(t.Context(), 0, c, quiet); err != nil || time.Since(start) != 4*pollEvery || asked != 2 {
			t.Errorf("got %v after %v and %d questions, want it done after four pauses", err, time.Since(start), asked)
		}

		c.maps = []*sharding.Map{moving}
		err := ch.Await(t.Context(), time.Minute, c, quiet)
		if want := "not complete after 1m0s: moving shard 1 from n1 to n3, 1 to go"; err == nil || err.Error() != want {
			t.Errorf("got %v, want %s", err, want)
		}
	})
}

// A new node that misses one request for its status is not complete: it still gets replicas.
func TestAChangeWaitsForABusyNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := leavingN1().Nodes
		nodes[0].Leaving = false
		m, err := sharding.Found(1, nodes, 8, 3)
		if err == nil {
			m, err = m.WithNode(sharding.Node{ID: "n4", Storage: 13, Addr: "127.0.0.1:7403"})
		}
		if err != nil {
			t.Fatal(err)
		}
		c := &mapped{scripted{[][]client.Status{nodesSay(t, wholeN1, wholeN2, wholeN2, "silence")}}, []*sharding.Map{m}}
		ch := &NodeChange{done: func(*View) bool { return true }}
		start := time.Now()
		err = ch.Await(t.Context(), time.Minute, c, &terminal.Terminal{Err: &terminal.Output{Writer: io.Discard}})
		if took := time.Since(start); err != nil || took < unreachablePatience {
			t.Errorf("got %v after %v, want it done after %v", err, took, unreachablePatience)
		}

		// It does not wait for a node that has replicas and never answers.
		m.Groups[0].Replicas = []sharding.NodeID{"n1", "n2", "n4"}
		start = time.Now()
		err = ch.Await(t.Context(), time.Minute, c, &terminal.Terminal{Err: &terminal.Output{Writer: io.Discard}})
		if took := time.Since(start); err != nil || took > 0 {
			t.Errorf("got %v after %v, want it done at once", err, took)
		}
	})
}

// settledN2 is leavingN1 when n1 has left.
func settledN2() *sharding.Map {
	m := leavingN1()
	m.Epoch++
	m.Nodes = m.Nodes[1:]
	m.Groups[0].Adding, m.Groups[0].Removing = "", ""
	m.Groups[0].Replicas = []sharding.NodeID{"n2", "n3"}
	m.Meta.Replicas = m.Groups[0].Replicas
	return m
}

// TestNodesAreDoneAsTheMapSays, whatever the spelling of their addresses.
func TestNodesAreDoneAsTheMapSays(t *testing.T) {
	before, after := leavingN1(), settledN2()
	wiped := settledN2()
	wiped.Nodes = append([]sharding.Node{{ID: "n1", Storage: 99}}, wiped.Nodes...)
	filled := leavingN1()
	filled.Nodes[0].Storage = 99
	older := settledN2()
	older.Epoch = 3 // than the map of the meta group's leader
	for _, c := range []struct {
		name    string
		ch      *NodeChange
		now     *sharding.Map
		answers []string
		done    bool
		remark  string
	}{
		{"n1 gave its place to another", Replacing(before, "n1", "n3:7400"), after, []string{wholeN1, wholeN2}, true, ""},
		{"n1 got another disk", Replacing(before, "n1", "n1:7400"), filled, []string{wholeN1, wholeN2}, true, ""},
		{"n1 got another disk and is silent", Replacing(before, "n1", "n1:7400"), filled, []string{"silence", wholeN2}, false, ""},
		{"n2 is as it was", Replacing(before, "n2", "n3:7400"), after, []string{wholeN1, wholeN2}, false, ""},
		{"a node is new", Adding(after, "alias:7400"), wiped, []string{wholeN1, wholeN2}, true, ""},
		{"a node with another disk is new", Adding(before, "alias:7400"), wiped, []string{wholeN1, wholeN2}, true, ""},
		{"none is new", Adding(after, "alias:7400"), after, []string{wholeN1, wholeN2}, true, "the node at alias:7400 is already a member"},
		{"none is new in an old map", Adding(after, "alias:7400"), older, []string{wholeN1, wholeN2}, false, ""},
		{"none is new, but half of the nodes are silent", Adding(after, "alias:7400"), after, []string{wholeN1, "silence"}, false, ""},
		{"none is new, but there is no leader", Adding(after, "alias:7400"), after, []string{"silence", wholeN2}, false, ""},
	} {
		v := newView(nodesSay(t, c.answers...), c.now)
		if got := c.ch.done(v); got != c.done || c.ch.Remark != c.remark {
			t.Errorf("%s: got %t and %q, want %t and %q", c.name, got, c.ch.Remark, c.done, c.remark)
		}
	}
}

func TestReplicasFollowWhenTheyVoteAndAreHeard(t *testing.T) {
	m := leavingN1()
	m.Groups[0].Replicas = []sharding.NodeID{"n1", "n2", "n3"}
	m.Meta.Replicas = m.Groups[0].Replicas
	for _, c := range []struct {
		name    string
		answers []string
		id      sharding.NodeID
		want    bool
	}{
		{"whole", []string{wholeN1, wholeN2}, "n2", true},
		{"quarantined and filled", []string{wholeN1, filling, quarantined}, "n3", false},
		{"silent", []string{wholeN1, wholeN2, "silence"}, "n3", false},
		// Its leader still counts the vote of the previous data directory.
		{"replaced and without a vote", []string{wholeN1, replacedN2}, "n2", false},
	} {
		v := newView(nodesSay(t, c.answers...), m)
		if got := v.follows(c.id); got != c.want {
			t.Errorf("%s: got %t, want %t", c.name, got, c.want)
		}
	}
}

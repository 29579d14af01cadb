package health_test

import (
	"encoding/hex"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/health"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/sharding"
)

func TestTheEncodingOfAViewNeverChanges(t *testing.T) {
	at := func(milli int64) time.Time { return time.UnixMilli(milli).UTC() }
	v := health.View{Version: 9}.With("n1", health.Node{
		Slow:     health.Slowness{Cause: health.Disk, Measured: 1, Typical: 2, Loss: 8, TypicalLoss: 9, Since: at(3)},
		Relapses: 4, Drained: at(5), Down: health.Outage{Since: at(6), For: 7, Lost: true},
	})
	const want = "0000000000000009 01 026e31 046469736b 01 02 03 08 09 04 05 06 07 01"
	b := v.Append(nil)
	if got := hex.EncodeToString(b); got != strings.ReplaceAll(want, " ", "") {
		t.Errorf("got %s, want %s", got, want)
	}
	if got, err := health.Decode(b); err != nil || !reflect.DeepEqual(got, v) {
		t.Errorf("decoded %+v, %v, want %+v", got, err, v)
	}
	for n := range b {
		if _, err := health.Decode(b[:n]); err == nil {
			t.Errorf("the first %d bytes were accepted", n)
		}
	}
}

func TestWhichNodesMayBeDrained(t *testing.T) {
	var healthy health.Node
	slow := health.Node{Slow: health.Slowness{Cause: health.Disk}}
	drained := health.Node{Drained: time.Now()}
	down := health.Node{Down: health.Outage{Since: time.Now()}}
	for _, c := range []struct {
		nodes    []health.Node // n1 is to be drained
		replicas int
		want     string
	}{
		{[]health.Node{healthy}, 3, "no other node"},
		{[]health.Node{healthy, healthy}, 3, "<nil>"},
		{[]health.Node{down, healthy, healthy}, 3, "<nil>"},
		{[]health.Node{healthy, healthy, healthy}, 1, "no replica on a healthy node"},
		{[]health.Node{healthy, slow, healthy}, 3, "n2 is slow"},
		{[]health.Node{healthy, drained, healthy, healthy, healthy}, 3, "<nil>"},
		{[]health.Node{healthy, drained, down, healthy, healthy}, 3, "n2 is drained, n3 is down"},
	} {
		var v health.View
		var nodes []sharding.Node
		for i, n := range c.nodes {
			nodes = append(nodes, sharding.Node{ID: sharding.NodeID(fmt.Sprint("n", i+1)), Addr: "h:1"})
			v = v.With(nodes[i].ID, n)
		}
		m, err := sharding.Found(1, nodes, 0, c.replicas)
		testkit.Must(t, err)
		if got := fmt.Sprint(v.MayDrain(m, "n1")); !strings.Contains(got, c.want) {
			t.Errorf("%d nodes, %+v: got %s, want %s", len(nodes), v, got, c.want)
		}
	}
}

package membership

import (
	"encoding/hex"
	"reflect"
	"testing"

	"github.com/manykv/manykv/cluster/internal/datadir"
	"github.com/manykv/manykv/sharding"
)

var twoNodes = datadir.Founding{
	Cluster: 0x0102030405060708,
	Nodes:   []sharding.Node{{ID: "n1", Storage: 1, Addr: "h:1"}, {ID: "n2", Storage: 2, Addr: "h:2"}},
	Shards:  4, Replicas: 3,
}

// A round trip hides an error made on both sides; golden bytes do not.
func TestGoldenBytes(t *testing.T) {
	const me = "01" + "01" + "026e31" + "0000000000000001" + "03683a31"
	for _, c := range []struct {
		name string
		got  []byte
		want string
	}{
		{"hello of an empty node", Hello{Node: twoNodes.Nodes[0], Expect: 3}.Append(nil), me + "03" + "00"},
		{"hello with a process", Hello{Node: twoNodes.Nodes[0], Process: 7}.Append(nil), me + "00" + "02" + "0000000000000007"},
		{"announcement", appendAnnouncement(nil, 5, datadir.Lineage{{Number: 1, ID: 7, Record: 128}}), "01" + "0000000000000005" + "01" + "0000000000000007" + "8001"},
		{"hello of a member", Hello{Node: twoNodes.Nodes[0], Founded: &twoNodes}.Append(nil), me + "00" + "01" + hex.EncodeToString(twoNodes.Append(nil))},
	} {
		if got := hex.EncodeToString(c.got); got != c.want {
			t.Errorf("%s:\n got %s\nwant %s", c.name, got, c.want)
		}
	}
}

func FuzzHello(f *testing.F) {
	f.Add(Hello{Node: twoNodes.Nodes[0], Expect: 2}.Append(nil))
	f.Add(Hello{Node: twoNodes.Nodes[0], Founded: &twoNodes}.Append(nil))
	f.Fuzz(func(t *testing.T, b []byte) {
		if h, err := decodeHello(b); err == nil {
			if again, err := decodeHello(h.Append(nil)); err != nil || !reflect.DeepEqual(again, h) {
				t.Errorf("%+v became %+v, %v", h, again, err)
			}
		}
	})
}

func FuzzCallBack(f *testing.F) {
	f.Add(appendCallBack(nil, twoNodes.Nodes[0], true))
	f.Add(appendCallBack(nil, twoNodes.Nodes[1], false))
	f.Fuzz(func(t *testing.T, b []byte) {
		node, member, err := decodeCallBack(b)
		if err != nil {
			return
		}
		if n, m, err := decodeCallBack(appendCallBack(nil, node, member)); err != nil || n != node || m != member {
			t.Errorf("got %v, %v, %v; want %v, %v", n, m, err, node, member)
		}
	})
}

func FuzzAnnouncement(f *testing.F) {
	f.Add(appendAnnouncement(nil, 5, datadir.Lineage{{Number: 1, ID: 7, Record: 128}, {Number: 2, ID: 8}}))
	f.Add(appendAnnouncement(nil, 5, nil))
	f.Add(appendAnnouncement(nil, 5, make(datadir.Lineage, datadir.MaxLineage+1)))
	f.Fuzz(func(t *testing.T, b []byte) {
		storage, lineage, err := decodeAnnouncement(b)
		if err != nil {
			return
		}
		if len(lineage) == 0 || len(lineage) > datadir.MaxLineage {
			t.Fatalf("%d processes", len(lineage))
		}
		if s, l, err := decodeAnnouncement(appendAnnouncement(nil, storage, lineage)); err != nil || s != storage || !reflect.DeepEqual(l, lineage) {
			t.Errorf("got %d, %v, %v; want %d, %v", s, l, err, storage, lineage)
		}
	})
}

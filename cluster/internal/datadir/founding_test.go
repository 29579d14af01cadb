package datadir

import (
	"encoding/hex"
	"reflect"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/sharding"
)

var twoNodes = Founding{
	Cluster: 0x0102030405060708,
	Nodes:   []sharding.Node{{ID: "n1", Storage: 1, Addr: "h:1"}, {ID: "n2", Storage: 2, Addr: "h:2"}},
	Shards:  4, Replicas: 3,
}

const twoNodesBytes = "01" + "0102030405060708" +
	"02" + "026e31" + "0000000000000001" + "03683a31" + "026e32" + "0000000000000002" + "03683a32" +
	"04" + "03"

func TestFoundingsHaveTheGoldenBytes(t *testing.T) {
	if got := hex.EncodeToString(twoNodes.Append(nil)); got != twoNodesBytes {
		t.Errorf("got %s, want %s", got, twoNodesBytes)
	}
}

func FuzzDecode(f *testing.F) {
	golden, err := hex.DecodeString(twoNodesBytes)
	testkit.Must(f, err)
	f.Add(golden)
	f.Add([]byte{1, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 1})
	f.Fuzz(func(t *testing.T, b []byte) {
		if got, err := DecodeFounding(b); err == nil {
			if again, err := DecodeFounding(got.Append(nil)); err != nil || !reflect.DeepEqual(again, got) {
				t.Errorf("founding %+v became %+v, %v", got, again, err)
			}
		}
		_, _ = decodeSnapshotNote(b)
		_, _ = decodeIdentity(b)
	})
}

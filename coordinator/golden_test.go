package coordinator

import (
	"encoding/json"
	"reflect"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/sharding"
	"github.com/manykv/manykv/transport/certs"
)

// TestNodeStatusHasGoldenJSON: nodes and commands of other versions rely on these names.
func TestNodeStatusHasGoldenJSON(t *testing.T) {
	ends := certs.Validity{From: time.Unix(0, 0).UTC(), Until: time.Unix(1, 0).UTC()}
	status := NodeStatus{
		Node: "n1", Version: "v", Cluster: "c", Storage: "s", Addr: "a:1", State: "serving", Epoch: 2, Reason: "r",
		Members: []MemberStatus{{Node: "n2", Addr: "b:1", Alive: true, Carrier: "tcp"}},
		Shards: []ShardStatus{{
			Shard: 1, Role: "leader", Leader: "n1", Term: 3, Last: 4, Commit: 5, Applied: 6, Voters: []sharding.NodeID{"n1"}, First: 7, LastSlot: 8,
			FirstLog: 9, Snapshot: 10, Nonvoters: []sharding.NodeID{"n2"}, Reason: "q", Voteless: true,
			Followers: map[sharding.NodeID]FollowerState{"n3": FollowerCurrent, "n4": FollowerLagging, "n5": FollowerNeedsSnapshot},
		}},
		JournalBytes: 11, JournalLive: 12, StoreBytes: 13, MemoryBytes: 14, Goroutines: 15, OpenFiles: 16,
		ClusterVersion: 17, NewestVersion: 18, AllowedVersion: 19, Zone: "z", Zones: sharding.Zones{"n1": "z"}, Certificate: ends, CA: ends, Carrier: "quic",
	}
	const (
		full = `{"node":"n1","version":"v","cluster":"c","storage":"s","addr":"a:1","state":"serving","epoch":2,` +
			`"members":[{"node":"n2","addr":"b:1","alive":true,"carrier":"tcp"}],` +
			`"shards":[{"shard":1,"role":"leader","leader":"n1","term":3,"last":4,"commit":5,"applied":6,"voters":["n1"],"first_slot":7,"last_slot":8,` +
			`"first_log":9,"snapshot":10,"nonvoters":["n2"],"reason":"q","voteless":true,` +
			`"followers":{"n3":"current","n4":"lagging","n5":"needs_snapshot"}}],` +
			`"reason":"r","journal_bytes":11,"journal_live":12,"store_bytes":13,"memory_bytes":14,"goroutines":15,"open_files":16,` +
			`"cluster_version":17,"newest_version":18,"allowed_version":19,"zone":"z","zones":{"n1":"z"},` +
			`"certificate":{"from":"1970-01-01T00:00:00Z","until":"1970-01-01T00:00:01Z"},"ca":{"from":"1970-01-01T00:00:00Z","until":"1970-01-01T00:00:01Z"},"carrier":"quic"}`
		empty = `{"node":"","version":"","cluster":"","storage":"","addr":"","state":"","epoch":0,"members":null,"shards":null,` +
			`"journal_bytes":0,"journal_live":0,"store_bytes":0,"memory_bytes":0,"goroutines":0,"open_files":0}`
	)
	for want, s := range map[string]NodeStatus{full: status, empty: {}} {
		b, err := json.Marshal(s)
		testkit.Must(t, err)
		if string(b) != want {
			t.Errorf("got\n%s, want\n%s", b, want)
		}
		var again NodeStatus
		testkit.Must(t, json.Unmarshal([]byte(want), &again))
		if !reflect.DeepEqual(again, s) {
			t.Errorf("read %+v, want %+v", again, s)
		}
	}
}

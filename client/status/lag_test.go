package status

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/client/status/statustest"
	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/sharding"
)

// behind makes a node's replica of a shard lack entries.
func behind(node, shard int, entries uint64) change {
	return func(a []client.Status) { a[node].Status.Shards[shard].Applied -= entries }
}

func thirdHasReceived(shard int, bytes uint64) change {
	return func(a []client.Status) { a[2].Status.Shards[shard].Received = bytes }
}

// thirdIsMeasured makes the leader of a shard report a state for the third node.
func thirdIsMeasured(shard int, state coordinator.FollowerState) change {
	return everyNode(func(s *coordinator.NodeStatus) {
		if r := &s.Shards[shard]; r.Role == leader {
			r.Followers = map[sharding.NodeID]coordinator.FollowerState{"n003": state}
		}
	})
}

// ledByFirst returns a map of three nodes and two shards, all led by the first node.
func ledByFirst() *sharding.Map {
	m := statustest.EvenMap(3, 2)
	for i := range m.Groups {
		m.Groups[i].Replicas = m.Active()
	}
	return m
}

func TestVerdictCountsOnlyVotersThatKeepUp(t *testing.T) {
	const (
		healthy = "healthy: 1 node may fail"
		none    = "warning: no node may fail"
	)
	lags := thirdIsMeasured(1, coordinator.FollowerLagging)
	for _, c := range []struct {
		name          string
		changes       []change
		summary, text string
	}{
		{"many small entries", []change{behind(2, 1, 4000), thirdIsMeasured(1, coordinator.FollowerCurrent)}, healthy, ""},
		{"few large entries", []change{behind(2, 1, 40), lags}, none, "shard 1 on n003 is 40 entries behind"},
		{"an idle shard", []change{lags}, none, "shard 1 on n003 is not acknowledging writes yet"},
		{"the rest of an abandoned snapshot", []change{behind(2, 1, 3), thirdHasReceived(1, 5e6), thirdIsMeasured(1, coordinator.FollowerCurrent)},
			healthy, ""},
		{"the majority needs it", []change{behind(2, 1, 40), lags, statustest.N2Down},
			"critical: 1 shard lacks a leader or a healthy majority", "shard 1 on n003 is 40 entries behind"},
		{"an older leader under load", []change{behind(2, 1, farBehind-1)}, healthy, ""},
		{"an older leader sends a snapshot", []change{behind(2, 1, 40), thirdHasReceived(1, 5e6)},
			none, "n003 needs 1 snapshot, and has received 5.0 MB of about 819 MB."},
		{"an older leader has answered last", []change{behind(1, 1, farBehind), behind(2, 1, farBehind)}, none, "shard 1 on n002 is 1000 entries behind"},
	} {
		t.Run(c.name, func(t *testing.T) {
			v := changedView(ledByFirst(), c.changes...)
			if got := printed(v, false); !strings.HasPrefix(got, c.summary) || !strings.Contains(got, c.text) {
				t.Errorf("got\n%s\nwant %q and %q", got, c.summary, c.text)
			}
			keepsUp := c.summary == healthy
			earlier := changedView(ledByFirst(), everyNode(func(s *coordinator.NodeStatus) {
				s.Shards[1].Commit, s.Shards[1].Applied = 1, 1
			}))
			if missing := v.unhealthy(nil, earlier); len(missing) == 0 != keepsUp {
				t.Errorf("--wait waits for %q", missing)
			}
			if got := v.Follows("n003"); got != keepsUp {
				t.Errorf("n003 follows: got %t, want %t", got, keepsUp)
			}
		})
	}
}

func TestANodeThatCatchesUpShowsHowMuchIsLeft(t *testing.T) {
	v := changedView(ledByFirst(),
		behind(2, 0, 1), thirdIsMeasured(0, coordinator.FollowerLagging),
		behind(2, 1, 20), thirdIsMeasured(1, coordinator.FollowerNeedsSnapshot), thirdHasReceived(1, 300e6),
		behind(2, 2, 300), thirdIsMeasured(2, coordinator.FollowerNeedsSnapshot))
	const want = "3 replicas on n003 are 321 entries behind\n  n003 needs 2 snapshots, and has received 300 MB of about 1.6 GB.\n"
	if got := printed(v, false); !strings.Contains(got, want) {
		t.Errorf("got\n%s\nwant %q", got, want)
	}
	if got, want := v.Console().Shards[1].Replicas[2].Is, "20 behind, has 286.1 MiB of about 781.2 MiB"; got != want {
		t.Errorf("the console shows %q, want %q", got, want)
	}
	got, err := json.Marshal(v.Shards[1].Replicas[2])
	testkit.Must(t, err)
	if want := `"lag":20,"snapshot":0,"received_bytes":300000000,"lagging":true,"needs_snapshot":true}`; !strings.HasSuffix(string(got), want) {
		t.Errorf("got %s, want it to end with %s", got, want)
	}
}

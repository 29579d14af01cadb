package cluster

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
	dto "github.com/prometheus/client_model/go"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
)

// registered returns a registry with a node's metrics.
func registered(t *testing.T, n *Node) *prometheus.Registry {
	t.Helper()
	r := prometheus.NewPedanticRegistry()
	for _, c := range n.Metrics() {
		testkit.Must(t, r.Register(c))
	}
	return r
}

// sum returns the sum of a metric over all nodes, for the given labels ("name=value"). For a
// histogram it counts the observations.
func (c *testCluster) sum(t *testing.T, family string, labels ...string) (total float64) {
	t.Helper()
	for _, n := range c.Nodes {
		families, err := registered(t, n).Gather()
		testkit.Must(t, err)
		for _, f := range families {
			if f.GetName() != family {
				continue
			}
			for _, m := range f.GetMetric() {
				if labelled(m, labels) {
					total += m.GetCounter().GetValue() + m.GetGauge().GetValue() + float64(m.GetHistogram().GetSampleCount())
				}
			}
		}
	}
	return total
}

func labelled(m *dto.Metric, want []string) bool {
	has := make(map[string]bool)
	for _, l := range m.GetLabel() {
		has[l.GetName()+"="+l.GetValue()] = true
	}
	for _, w := range want {
		if !has[w] {
			return false
		}
	}
	return true
}

func TestMetricsCountWhatCallersDid(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := startCluster(t, 3)
		b := bucket(t, c.Client(c.ClientConfig()), "b")
		pairs := somePairs(300, "first")
		testkit.Must(t, b.SetMany(t.Context(), pairs)) // so that there are leaders
		through := c.through(1, "b")

		type value struct {
			family string
			labels []string
			want   float64
		}
		counted := []value{
			{"manykv_request_keys_total", []string{"operation=set-many"}, 300},
			{"manykv_request_keys_total", []string{"operation=get-many"}, 600},
			{"manykv_request_keys_total", []string{"operation=delete-many"}, 40},
			{"manykv_request_keys_total", []string{"operation=exists"}, 0},
			{"manykv_batch_duration_seconds", []string{"operation=get-many", "outcome=ok"}, 1},
			{"manykv_batch_duration_seconds", []string{"operation=delete-many", "outcome=ok"}, 1},
			{"manykv_batch_duration_seconds", nil, 2},
			{"manykv_request_duration_seconds", []string{"outcome=unknown"}, 0},
		}
		testkit.Eventually(t, func() string { // a request that is retried at another leader counts twice
			before := make([]float64, len(counted))
			for i, v := range counted {
				before[i] = c.sum(t, v.family, v.labels...)
			}
			testkit.Must(t, b.SetMany(t.Context(), pairs))
			expect(t, "routed", b, pairs)
			expect(t, "through", through, pairs)
			testkit.Must(t, through.DeleteMany(t.Context(), keysOf(pairs)[:40]))
			for i, v := range counted {
				if got := c.sum(t, v.family, v.labels...) - before[i]; got != v.want {
					return fmt.Sprintf("%s%v has grown by %v, want %v", v.family, v.labels, got, v.want)
				}
			}
			return ""
		})
		for _, v := range []value{
			{"manykv_shard_leader", nil, 7},
			{"manykv_shard_has_leader", nil, 21},
			{"manykv_shard_healthy_voter", nil, 21},
			{"manykv_shard_voters", nil, 21 * 3},
			{"manykv_map_nodes", nil, 3 * 3},
			{"manykv_shard_quarantined", nil, 0},
			{"manykv_map_shards", nil, 3 * 6},
			{"manykv_map_splitting_shards", nil, 0},
			{"manykv_map_moving_shards", nil, 0},
			{"manykv_gossip_members", []string{"state=alive"}, 9},
		} {
			testkit.Eventually(t, func() string { // a replica may learn of its leader a little later
				if got := c.sum(t, v.family, v.labels...); got != v.want {
					return fmt.Sprintf("%s%v is %v, want %v", v.family, v.labels, got, v.want)
				}
				return ""
			})
		}
		testkit.Eventually(t, func() string {
			expect(t, "routed", b, pairs[40:])
			for _, n := range c.Nodes {
				if slices.ContainsFunc(n.Status().Shards, func(s coordinator.ShardStatus) bool { return s.Reads > 0 }) {
					return ""
				}
			}
			return "no replica reports its load"
		})
		for family, minValue := range map[string]float64{
			"manykv_log_commit_seconds": 3, "manykv_log_entries_total": 18, "manykv_read_index_reads_total": 12,
			"manykv_read_index_messages_total": 1, "manykv_request_bytes_total": 300 * 9, "manykv_transport_bytes_total": 10_000, "manykv_raft_messages_total": 18,
		} {
			if got := c.sum(t, family); got < minValue {
				t.Errorf("%s is %v, want at least %v", family, got, minValue)
			}
		}
	})
}

// TestMetricsAreNamedAsPrometheusWants also finds duplicate metrics and wrong labels, and compares
// a node's metrics with their descriptions.
func TestMetricsAreNamedAsPrometheusWants(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		c.Start(0)
		registry := registered(t, c.Nodes[0])
		problems, err := testutil.GatherAndLint(registry)
		testkit.Must(t, err)
		for _, p := range problems {
			t.Errorf("%s: %s", p.Metric, p.Text)
		}
		want := DescribeMetrics()
		for i := range want {
			want[i].Labels = slices.Sorted(slices.Values(want[i].Labels)) // as Prometheus sorts them
		}
		testkit.Eventually(t, func() string { // some have no value until the cluster is formed
			families, err := registry.Gather()
			testkit.Must(t, err)
			var got []MetricInfo
			for _, f := range families {
				m := MetricInfo{Name: f.GetName(), Help: f.GetHelp(), Type: strings.ToLower(f.GetType().String())}
				for _, l := range f.GetMetric()[0].GetLabel() {
					m.Labels = append(m.Labels, l.GetName())
				}
				got = append(got, m)
			}
			if !reflect.DeepEqual(got, want) {
				return fmt.Sprintf("got the metrics\n%v\nwant those described:\n%v", got, want)
			}
			return ""
		})
	})
}

// TestSlowCallsAreLogged sets SlowCall so low that every call is logged as slow.
// It runs in real time, because computing takes no virtual time, and so no call would be slow.
func TestSlowCallsAreLogged(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1, func(_ int, cfg *Config) { cfg.SlowCall = time.Nanosecond })
	c.Start(0)
	b := bucket(t, c.Client(c.ClientConfig()), "b")
	pairs := somePairs(50, "first")
	testkit.Must(t, b.SetMany(t.Context(), pairs)) // it waits for leaders
	for _, call := range []struct {
		do   func()
		want []string
	}{
		{func() { testkit.Must(t, b.SetMany(t.Context(), pairs)) }, []string{"operation=set-many", "bucket=b ", " user=", " address=127.0.0.1:", " shards=1", "keys=50", "outcome=ok", "took=", " propose=", " commit="}},
		{func() { expect(t, "routed", b, pairs) }, []string{"operation=get-many", "keys=50", "outcome=ok", "took=", " confirm=", " apply=", " read="}},
	} {
		var logged []string
		testkit.Eventually(t, func() string { // each attempt of a call that is retried is logged
			earlier := len(c.Logs[0].Lines(call.want[0]))
			before := c.sum(t, "manykv_slow_requests_total")
			call.do()
			logged = c.Logs[0].Lines(call.want[0])[earlier:]
			if counted := c.sum(t, "manykv_slow_requests_total") - before; len(logged) != 1 || counted != 1 {
				return fmt.Sprintf("got %q and %v slow requests, want one with %s", logged, counted, call.want[0])
			}
			return ""
		})
		wantText(t, logged[0], call.want...)
	}
}

// TestReadyIsAConfirmedRead: a node is ready with two of three nodes, but not alone.
func TestReadyIsAConfirmedRead(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		c.Start(0)
		if err := c.Nodes[0].Ready(t.Context()); err == nil {
			t.Error("a node that has not found its cluster is ready")
		}
		c.Start(1)
		c.Start(2)
		for i := range c.Nodes {
			c.ready(i)
		}
		c.Stop(1)
		c.ready(0)
		c.Stop(2)
		testkit.Eventually(t, func() string {
			if c.readiness(0, time.Second) == nil {
				return "a node alone of three is ready"
			}
			return ""
		})
	})
}

// TestMetricsWhileTheNodeCloses scrapes metrics during and after Close.
// It runs in real time, because its goroutines must race without a pause.
func TestMetricsWhileTheNodeCloses(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1)
	bucket(t, c.Client(c.ClientConfig()), "b")
	node, registry := c.Nodes[0], registered(t, c.Nodes[0])
	closed := make(chan struct{})
	var all sync.WaitGroup
	for range 3 {
		all.Go(func() {
			for after := false; !after; {
				select {
				case <-closed:
					after = true // once more
				default:
				}
				if _, err := registry.Gather(); err != nil {
					t.Error(err)
				}
			}
		})
	}
	c.Stop(0)
	close(closed)
	all.Wait()
	if err := node.Ready(t.Context()); err == nil {
		t.Error("a closed node is ready")
	}
}

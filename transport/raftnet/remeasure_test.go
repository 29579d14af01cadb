package raftnet

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

func TestPipelineNoticesALongerRoute(t *testing.T) {
	const ms, messages = time.Millisecond, 1000
	for name, c := range map[string]struct {
		roundTrip time.Duration
		syncs     []time.Duration // repeated
		want      int
	}{
		"a longer route":     {72 * ms, []time.Duration{0}, nearInFlight + 7},
		"a busy peer":        {ms, []time.Duration{8 * ms}, nearInFlight},
		"an overloaded peer": {ms, []time.Duration{20 * ms, 30 * ms, 90 * ms}, nearInFlight},
		"a slower disk":      {ms, []time.Duration{30 * ms}, nearInFlight + 3}, // as if it had always been so slow
	} {
		t.Run(name, func(t *testing.T) {
			inPair(t, func(t *testing.T, p *pair) {
				answered := 0
				answerAll(p.g2, func(command any) (any, error) {
					if answered > 0 {
						time.Sleep(c.syncs[answered%len(c.syncs)])
					}
					answered++
					return follower("n2")(command)
				})
				pipe := p.pipeline(t).(*appendPipeline)
				defer pipe.Close()
				peak := 0
				for i := range uint64(messages) {
					roundTrip := c.roundTrip
					if i == 0 {
						roundTrip = ms
					}
					if i <= 1 {
						time.Sleep(10 * ms) // the first message is answered before the change
						p.shape("n1", []string{"n2"}, roundTrip, 1<<30)
					}
					if _, err := pipe.AppendEntries(entries("n1", span{prev: i, count: 1, size: 100}), &raft.AppendEntriesResponse{}); err != nil {
						t.Fatal(err)
					}
					for len(pipe.done) > 0 {
						<-pipe.done
					}
					p.g1.mu.Lock()
					peak = max(peak, len(pipe.flights))
					p.g1.mu.Unlock()
				}
				time.Sleep(time.Second) // the last messages are answered
				if peak != c.want {
					t.Errorf("%d messages were in flight, want %d", peak, c.want)
				}
			})
		})
	}
}

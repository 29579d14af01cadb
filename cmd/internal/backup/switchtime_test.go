package backup

import (
	"slices"
	"testing"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/coordinator/wire"
)

func TestNoMomentHasASwitchWithoutItsLoad(t *testing.T) {
	catalogue := func(buckets ...coordinator.StoredBucket) *client.Catalogue {
		return &client.Catalogue{Buckets: buckets}
	}
	old, load := coordinator.StoredBucket{Name: "b", ID: 1}, coordinator.StoredBucket{Name: "next", ID: 2}
	after := stateOf(catalogue(coordinator.StoredBucket{Name: "b", ID: 2}))
	// The load's last write is at 100,200, and the switch at 100,250.
	for name, c := range map[string]struct {
		before *client.Catalogue
		term   uint64 // 0 if the write has no time, so that only the polls date it
	}{
		"a known load":               {catalogue(old, load), 2},
		"a load that no poll saw":    {catalogue(old), 2},
		"a load to a free name":      {catalogue(), 2},
		"a restarted backup process": {nil, 2},
		"a write without a time":     {catalogue(old, load), 0},
	} {
		for _, writeIsFirst := range []bool{true, false} {
			f := followerAt()
			f.catalogue, f.chain.CatalogueUntil = c.before, 100_000
			page := &wire.ChangePage{Term: 2, Now: 1400, AfterTime: 900, Next: 20, Complete: true, Sent: Moment(100_400).Time(), Received: Moment(101_400).Time()}
			poll := &cataloguePoll{sent: Moment(100_290).Time(), received: Moment(100_300).Time(), index: 9, state: after, page: &wire.ChangePage{Gone: true}}
			if !writeIsFirst {
				f.addPoll(poll)
			}
			f.addPage(0, page, []wire.ShardChange{{Term: c.term, Time: 1200}})
			if writeIsFirst {
				f.addPoll(poll)
			}
			switched, written := f.catalogueChanged, f.chain.Shards[0].Last
			for at := switched; at < written; at++ {
				if !slices.ContainsFunc(f.chain.Gaps, func(g Gap) bool { return g.contains(at) }) {
					t.Errorf("%s: the switch has the moment %d and the last write %d, want a gap at %d", name, switched, written, at)
					break
				}
			}
			if c.term != 0 && len(f.chain.Gaps) > 0 {
				t.Errorf("%s: got the gaps %v, want none", name, f.chain.Gaps)
			}
		}
	}
}

package fsm

import (
	"slices"
	"testing"
)

func TestTheCacheReportsHitsAndMissingMemory(t *testing.T) {
	c := openCrowded(t)
	sampleAll(t, c.Store)
	clearCache(c.d)
	for range 3 {
		c.serve()
	}
	look(t, c.d, archiveBucket, "k")
	report := c.CacheReport()
	if want := (BucketHits{Bucket: serviceBucket, Hits: 20, Misses: 10}); slices.Index(report.Buckets, want) != 0 || report.MissingBytes != 0 {
		t.Errorf("with an idle disk, got %+v, want %+v first and no missing memory", report, want)
	}
	if got := c.missingCacheBytes([]uint64{serviceBucket}); got != 0 {
		t.Errorf("a bucket that fits lacks %d bytes", got)
	}
	if got := c.missingCacheBytes([]uint64{serviceBucket, archiveBucket}); got < crowdedBytes*2/3 || got > crowdedBytes*3/2 {
		t.Errorf("buckets of twice the cache's size lack %d bytes, want about %d", got, crowdedBytes)
	}
}

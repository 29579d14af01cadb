package fsm

const (
	// maxReportedBuckets limits the size of a CacheReport.
	maxReportedBuckets = 32
	// cachedPairBytes is about what the value cache needs for a pair besides its key and value.
	cachedPairBytes = 48
)

// CacheReport says how well the value cache serves the clients.
type CacheReport struct {
	Buckets []BucketHits // the buckets that are being read, the busiest first; at most 32
	// MissingBytes estimates how much more memory the cache needs to hold all buckets that are being read. Less may be enough
	// if only some of their keys are read. It is 0 unless reads have been queueing for the disk for several seconds.
	MissingBytes int64
}

// BucketHits counts the keys of a bucket that clients have read from this store. The counts restart at zero
// after several minutes in which only other buckets were read.
type BucketHits struct {
	Bucket       uint64
	Hits, Misses uint64 // the keys that memory could answer, and the others
}

// CacheReport does not read the disk.
func (c *cache) CacheReport() (report CacheReport) {
	read := c.demand.Busiest()
	for _, bucket := range read[:min(len(read), maxReportedBuckets)] {
		hits, misses := c.demand.Lookups(bucket)
		report.Buckets = append(report.Buckets, BucketHits{Bucket: bucket, Hits: hits, Misses: misses})
	}
	if c.permits.Saturated() && c.readStats.diskShare() > 0 {
		report.MissingBytes = c.missingCacheBytes(read)
	}
	return report
}

// missingCacheBytes estimates by how much some buckets exceed the value cache.
func (c *cache) missingCacheBytes(buckets []uint64) int64 {
	if len(buckets) == 0 {
		return 0
	}
	var needed int64
	for _, d := range c.registry.intactData() {
		sizes, fenced := make(map[uint64]BucketSize), d.state.Fences()
		d.AddSizes(sizes, buckets)
		for bucket, size := range sizes {
			if size.Keys > 0 && !fenced.IsReplaced(bucket) && c.values.Fits(int(size.Bytes/size.Keys)) {
				needed += size.Bytes + size.Keys*cachedPairBytes
			}
		}
	}
	return max(needed-c.valueLimit(), 0)
}

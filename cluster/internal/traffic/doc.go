// Package traffic estimates which buckets, users and keys cause a node's load, in fixed memory.
//
// Each key of a call is sampled with a known probability and then counted with the inverse as its weight, so sums are
// unbiased (the Horvitz-Thompson estimator). The probability is 1 while a user's load is light, falls as that load
// grows, and rises with the size of the value. Tables that fill up drop their lightest rows, so a key's figures may be
// too low unless it is among the busiest. Users share a few groups, so a light user is also sampled if a heavy one is
// in its group.
//
// The samples of a second form a slice. Sampler.Advance closes it, names its buckets, and adds it to the window
// that Sampler.Report describes and to the counters for metrics. Storage does the same for the cache's hits by bucket,
// and knows which buckets' writes are held back.
//
// The package starts no goroutines. Only Cache holds a lock while it calls other code.
package traffic

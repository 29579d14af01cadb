// Package benchload benchmarks stores that read, write and delete many keys in one call.
// `manykv bench` uses it for manykv; the module in tools/bench also runs it on other stores.
//
// The key space is filled first, in scattered order. Reads and writes draw their keys uniformly at
// random or from a Zipf, with a new seed for every measurement:
// a repeated seed would measure the cache. Deletions
// visit every key once before they repeat one. Every value is newly generated random bytes, so
// compression gains nothing. Each caller makes one call at a time (a closed loop), so latencies are
// those under the full load of all callers.
//
// Fill, Grow, Restore, Clean and Measure start a goroutine for each caller, and return when all of them
// have ended. Call only one of them at a time.
package benchload

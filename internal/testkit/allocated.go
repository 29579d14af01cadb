package testkit

import "runtime"

// BytesPerRun is testing.AllocsPerRun for the bytes that f allocates.
func BytesPerRun(runs int, f func()) int {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // each processor has its own part of a sync.Pool
	f()
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for range runs {
		f()
	}
	runtime.ReadMemStats(&after)
	return int(after.TotalAlloc-before.TotalAlloc) / runs
}

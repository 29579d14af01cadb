//go:build !unix

package vitals

import "time"

// processUsage returns zeros for unknown.
func processUsage() (processor time.Duration, diskBytes int64) { return 0, 0 }

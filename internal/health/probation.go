package health

import "time"

// Probation is the time that a node must wait after a fault until it is trusted again. It doubles with each relapse, like
// the probation of a slow node. The zero value is a node without faults.
type Probation struct {
	relapses int
	ends     time.Time
}

// Relapse starts a probation, and returns its length.
func (p *Probation) Relapse(now time.Time) time.Duration {
	forgotten := max(0, now.Sub(p.ends)) / (forgetAfter * SampleInterval) // one relapse for each healthy hour
	p.relapses = min(max(0, p.relapses-int(forgotten))+1, maxRelapses)

	length := time.Duration(probation(p.relapses)) * SampleInterval
	p.ends = now.Add(length)
	return length
}

// Lasts reports whether the node is on probation.
func (p *Probation) Lasts(now time.Time) bool { return now.Before(p.ends) }

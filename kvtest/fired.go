package kvtest

import (
	"fmt"
	"strings"
)

// armedFault is a fault that has no effect unless a call meets it.
type armedFault struct {
	call  string     // describes the call that has armed it
	want  int        // how often it should fire
	fired func() int // how often it has fired
}

// RequireFired fails the test unless calls have met all faults since the last RequireFired, including those
// that were healed or replaced. Otherwise a test with a misspelt key passes, although nothing has failed.
// Without RequireFired, such faults are only logged when the test ends.
//
// It does not cover the faults of a [Node] or [Cluster.AdvanceTime], which take effect without a call.
func (c *Cluster) RequireFired() {
	c.t.Helper()
	if missed := c.takeMissed(); len(missed) > 0 {
		c.t.Fatalf("kvtest: %s", strings.Join(missed, "; "))
	}
}

func (c *Cluster) expectOnce(call string, fired func() bool) {
	c.armed = append(c.armed, armedFault{call, 1, func() int {
		if fired() {
			return 1
		}
		return 0
	}})
}

// takeMissed describes the faults that have not fired as often as they should, and forgets all faults.
func (c *Cluster) takeMissed() []string {
	missed := c.missed
	for _, f := range c.armed {
		switch fired := f.fired(); {
		case fired == 0:
			missed = append(missed, f.call+" never fired")
		case fired < f.want:
			missed = append(missed, fmt.Sprintf("%s fired only %d of %d times", f.call, fired, f.want))
		}
	}
	c.armed = nil
	c.missed = nil
	return missed
}

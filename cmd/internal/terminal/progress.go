package terminal

import "time"

const (
	// redrawEvery is the interval between updates on a terminal: shorter is not
	// visible.
	redrawEvery = 200 * time.Millisecond
	// reportEvery is the interval between lines where output is kept, as in a CI
	// log.
	reportEvery = 5 * time.Second
)

// Progress shows what line returns until stop is called: in a line that is updated in place on a terminal, in a
// new one every few seconds elsewhere. It calls line from another goroutine.
func (t *Terminal) Progress(line func() string) (stop func()) {
	stopped, done := make(chan struct{}), make(chan struct{})
	every, format := reportEvery, "%s\n"
	if t.Attended {
		every, format = redrawEvery, "\r%s\x1b[K" // erase the rest of a longer line
	}
	go func() {
		defer close(done)
		ticker := time.NewTicker(every)
		defer ticker.Stop()
		for {
			select {
			case <-ticker.C:
				t.Err.Printf(format, line())
			case <-stopped:
				if t.Attended {
					t.Err.Printf("\r\x1b[K")
				}
				return
			}
		}
	}()
	return func() {
		close(stopped)
		<-done
	}
}

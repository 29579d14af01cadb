package terminal

import (
	"context"
	"fmt"
	"math"
	"strings"
	"sync"
	"time"

	"github.com/manykv/manykv/internal/wait"
)

const (
	// redrawEvery is the interval between updates on a terminal: shorter is not
	// visible.
	redrawEvery = 200 * time.Millisecond
	// reportEvery is the interval between lines where output is kept, as in a CI
	// log.
	reportEvery = 5 * time.Second
)

// Progress shows what line returns until stop is called: in a line that is updated in place on a terminal, in a
// new one every few seconds elsewhere. It calls line from another goroutine. stop may be called more than once.
func (t *Terminal) Progress(line func() string) (stop func()) {
	every, format := reportEvery, "%s\n"
	if t.Attended {
		every, format = redrawEvery, "\r%s\x1b[K" // erase the rest of a longer line
	}
	ctx, cancel := context.WithCancel(context.Background())
	var showing sync.WaitGroup
	showing.Go(func() {
		for range wait.Every(ctx, every) {
			t.Err.Printf(format, line())
		}
		if t.Attended {
			t.Err.Printf("\r\x1b[K")
		}
	})
	return func() {
		cancel()
		showing.Wait()
	}
}

const (
	// barWidth leaves room for the figures on a terminal of 80 columns.
	barWidth = 24
	// rateWindow is how far back the rate is measured: long enough to even out batches, and short enough to forget how
	// quickly a resumed import skipped its beginning.
	rateWindow = 20 * time.Second
	// firstEstimate is how long work must have run before its rate means anything.
	firstEstimate = time.Second
)

// ProgressBar is Progress for work of a known size: it adds the time remaining and, on a terminal, a bar. done and total
// may have any unit. While total is 0, it shows only the text.
func (t *Terminal) ProgressBar(progress func() (done, total int64, text string)) (stop func()) {
	done, _, _ := progress()
	recent := history{{time.Now(), done}}
	return t.Progress(func() string {
		done, total, line := progress()
		now := time.Now()
		recent.add(now, done)
		if left, known := recent.remaining(now, total); known {
			line = roughly(left) + " left, " + line
		}
		if t.Attended && total > 0 {
			line = bar(done, total) + " " + line
		}
		if chars := []rune(line); t.Err.Width > 0 && len(chars) >= t.Err.Width { // a wrapped line cannot be redrawn
			line = string(chars[:t.Err.Width-1])
		}
		return line
	})
}

// sample is how much was done at a time.
type sample struct {
	at   time.Time
	done int64
}

// history has the recent changes of progress, oldest first. It is never empty.
type history []sample

// add records progress. Only a change drops old samples, so that work with rare steps has a rate, too.
func (h *history) add(now time.Time, done int64) {
	if done == (*h)[len(*h)-1].done {
		return
	}
	*h = append(*h, sample{now, done})
	for now.Sub((*h)[1].at) >= rateWindow {
		*h = (*h)[1:]
	}
}

// remaining estimates the time until total is reached. The estimate grows while work stalls.
func (h *history) remaining(now time.Time, total int64) (left time.Duration, known bool) {
	first, done := (*h)[0], (*h)[len(*h)-1].done
	took := now.Sub(first.at)
	if took < firstEstimate || done <= first.done || done >= total {
		return 0, false
	}
	estimate := float64(took) * float64(total-done) / float64(done-first.done)
	return time.Duration(estimate), estimate < math.MaxInt64/2
}

// roughly formats an estimate with at most two units.
func roughly(d time.Duration) string {
	switch seconds := max(int64(d.Round(time.Second)/time.Second), 1); {
	case seconds < 60:
		return fmt.Sprintf("%ds", seconds)
	case seconds < 3600:
		return fmt.Sprintf("%dm%02ds", seconds/60, seconds%60)
	default:
		return fmt.Sprintf("%dh%02dm", seconds/3600, seconds/60%60)
	}
}

// bar draws the share that is done.
func bar(done, total int64) string {
	full := 0
	if total > 0 {
		full = int(min(done, total) * barWidth / total)
	}
	return "[" + strings.Repeat("#", full) + strings.Repeat(".", barWidth-full) + "]"
}

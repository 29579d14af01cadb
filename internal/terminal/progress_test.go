package terminal

import (
	"bytes"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestProgressReplacesALineOnATerminal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out bytes.Buffer
		lines := []string{"a longer line", "short"}
		stop := (&Terminal{Err: &Output{Writer: &out}, Attended: true}).Progress(func() string {
			line := lines[0]
			lines = lines[1:]
			return line
		})
		time.Sleep(2*redrawEvery + redrawEvery/2) // on the bubble's clock
		stop()
		if want := "\ra longer line\x1b[K\rshort\x1b[K\r\x1b[K"; out.String() != want {
			t.Errorf("got %q, want %q", &out, want)
		}
	})
}

func TestProgressIsALineNowAndThenElsewhere(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out bytes.Buffer
		stop := (&Terminal{Err: &Output{Writer: &out}, Attended: false}).Progress(func() string { return "line" })
		time.Sleep(2*reportEvery + reportEvery/2) // on the bubble's clock
		stop()
		if want := "line\nline\n"; out.String() != want {
			t.Errorf("got %q, want %q", &out, want)
		}
	})
}

func TestBar(t *testing.T) {
	for _, c := range []struct {
		done, total int64
		want        string
	}{
		{0, 0, "[........................]"},
		{0, 10, "[........................]"},
		{5, 10, "[############............]"},
		{10, 10, "[########################]"},
		{11, 10, "[########################]"}, // files have grown
	} {
		if got := bar(c.done, c.total); got != c.want {
			t.Errorf("bar(%d, %d): got %s, want %s", c.done, c.total, got, c.want)
		}
	}
}

// lastLine returns what a progress bar shows after some seconds of work.
func lastLine(t *testing.T, width, seconds int, total int64, doneAt func(second int64) int64) (line string) {
	synctest.Test(t, func(*testing.T) {
		var out bytes.Buffer
		start := time.Now()
		stop := (&Terminal{Err: &Output{Writer: &out, Width: width}, Attended: width > 0}).ProgressBar(func() (int64, int64, string) {
			return doneAt(int64(time.Since(start) / time.Second)), total, "import: figures"
		})
		time.Sleep(time.Duration(seconds)*time.Second + redrawEvery/2) // on the bubble's clock
		stop()
		lines := strings.FieldsFunc(strings.ReplaceAll(out.String(), "\x1b[K", ""), func(r rune) bool { return r == '\r' || r == '\n' })
		line = lines[len(lines)-1]
	})
	return line
}

func TestProgressBarShowsTheTimeRemaining(t *testing.T) {
	steady := func(second int64) int64 { return second }
	for _, c := range []struct {
		name           string
		width, seconds int
		total          int64
		doneAt         func(second int64) int64
		want           string
	}{
		{"terminal", 80, 30, 120, steady, "[######..................] 1m30s left, import: figures"},
		{"narrow terminal", 38, 30, 120, steady, "[######..................] 1m30s left"},
		{"log", 0, 30, 120, steady, "1m30s left, import: figures"},
		{"seconds", 0, 30, 37, steady, "7s left, import: figures"},
		{"hours", 0, 30, 7530, steady, "2h05m left, import: figures"},
		{"unknown size", 80, 30, 0, steady, "import: figures"},
		{"grown beyond its size", 0, 30, 20, steady, "import: figures"},
		{"not begun", 0, 30, 120, func(int64) int64 { return 0 }, "import: figures"},
		{"too slow to tell", 0, 30, 1 << 50, steady, "import: figures"},
		{"stalled", 0, 40, 20, func(s int64) int64 { return min(s, 10) }, "40s left, import: figures"},
		{"resumed", 0, 30, 1080, func(s int64) int64 { return min(s, 1)*1000 + s }, "50s left, import: figures"},
		{"rare steps", 0, 120, 6, func(s int64) int64 { return s / 60 }, "4m00s left, import: figures"},
	} {
		if got := lastLine(t, c.width, c.seconds, c.total, c.doneAt); got != c.want {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}

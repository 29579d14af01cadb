package transport

import (
	"bytes"
	"log/slog"
	"regexp"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/time/rate"
)

func TestMeterCountsWithinASecond(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &meter{limit: 2}
		for second := range 3 {
			for i, want := range []bool{false, false, true, true} {
				if got := m.exceeded(); got != want {
					t.Fatalf("second %d, thing %d: got exceeded %t, want %t", second, i, got, want)
				}
			}
			time.Sleep(time.Second) // fake time
		}
	})
}

func TestWarningsSayHowManyRefusalsTheySkipped(t *testing.T) {
	var log bytes.Buffer
	synctest.Test(t, func(t *testing.T) {
		trans := &Transport{cfg: Config{Logger: slog.New(slog.NewTextHandler(&log, nil))}, refusals: rate.Sometimes{Interval: logEvery}}
		for range 3 {
			trans.warnOfRefusal("refused")
		}
		time.Sleep(logEvery) // fake time
		trans.warnOfRefusal("refused")
	})
	if got, want := regexp.MustCompile(`skipped=\d+`).FindAllString(log.String(), -1), []string{"skipped=0", "skipped=2"}; !slices.Equal(got, want) {
		t.Errorf("got the lines %q, want %q", got, want)
	}
}

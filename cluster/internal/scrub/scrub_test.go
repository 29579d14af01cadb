package scrub

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/internal/background"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/raftlog"
)

const (
	day        = 24 * time.Hour
	tableBytes = 100 << 20
	tableTime  = 500 * time.Millisecond
)

// fakeDisk has a journal of one record, and tables from number 1 on.
type fakeDisk struct {
	read            []time.Time   // when the journal and each table were last read
	longestGap      time.Duration // the longest time between two reads of the same file
	busy            time.Duration
	damage, failure error // the results of table 1
}

func (d *fakeDisk) touch(file uint64) {
	d.longestGap = max(d.longestGap, time.Since(d.read[file]))
	d.read[file] = time.Now()
}

func (d *fakeDisk) Stats() raftlog.Stats { return raftlog.Stats{} }

func (d *fakeDisk) Check(after uint64, visit func(uint64, int64, error) error) error {
	if after > 0 {
		return nil
	}
	d.touch(0)
	return visit(1, 0, nil)
}

func (d *fakeDisk) Tables() (tables []fsm.Table, _ error) {
	for file := 1; file < len(d.read); file++ {
		tables = append(tables, fsm.Table{File: uint64(file), Bytes: tableBytes})
	}
	return tables, nil
}

func (d *fakeDisk) CheckTable(file uint64, pace func(int64) error) (damage, err error) {
	time.Sleep(tableTime)
	d.busy += tableTime
	if err := pace(tableBytes); err != nil {
		return nil, err
	}
	d.touch(file)
	if file == 1 {
		return d.damage, d.failure
	}
	return nil, nil
}

func newDisk(t *testing.T, tables int) (*fakeDisk, Config) {
	d := &fakeDisk{}
	for range 1 + tables {
		d.read = append(d.read, time.Now())
	}
	return d, Config{Path: filepath.Join(t.TempDir(), "check"), Store: d, Journal: d, Budget: new(background.Budget), Logger: slog.New(slog.DiscardHandler)}
}

func runFor(c *Checker, d time.Duration) *Checker {
	ctx, cancel := context.WithTimeout(context.Background(), d)
	defer cancel()
	c.Run(ctx)
	return c
}

func TestAllIsReadWithinAWeekDespiteDailyRestarts(t *testing.T) {
	for tables, maxShare := range map[int]float64{3000: 0.01, 10000: 0.02} {
		synctest.Test(t, func(t *testing.T) {
			d, cfg := newDisk(t, tables)
			for range 11 {
				d.busy = 0
				c := New(cfg)
				c.saveEvery = day // syncs take real time
				runFor(c, day)
				if share := float64(d.busy) / float64(day); share > maxShare {
					t.Errorf("%d tables: busy for %.4f of a day, want at most %v", tables, share, maxShare)
				}
			}
			for file := range d.read {
				d.touch(uint64(file))
			}
			if d.longestGap > 7*day/2 {
				t.Errorf("%d tables: a file was not read for %v, want at most half a week", tables, d.longestGap)
			}
		})
	}
}

func TestRequestReplacesABackgroundCheckAndSurvivesARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, cfg := newDisk(t, 100)
		d.damage = errors.New("wrong checksum")
		c := New(cfg)
		for _, after := range []time.Duration{0, time.Second} {
			time.AfterFunc(2*startDelay+after, func() { c.Request() })
		}
		if got := runFor(c, 2*startDelay+time.Minute/3).Status().Running; got.Bytes == 0 || got.Bytes >= got.Total {
			t.Errorf("got %+v, want a check in progress", got)
		}
		got := runFor(New(cfg), 2*time.Minute).Status().Last
		if got.Number != 2 || !got.Requested || got.Damaged != 1 || d.read[2].Before(got.Began) {
			t.Errorf("got %+v, want that check 2 has read everything and found one damaged table", got)
		}
	})
}

func TestFailedCheckDoesNotCountAndIsRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, cfg := newDisk(t, 2)
		d.failure = errors.New("too many open files")
		if got := runFor(New(cfg), time.Hour).Status(); got.Last.Error == "" || got.Age != 3600 || d.busy != 2*tableTime {
			t.Errorf("got %+v, want a failed check that tried both tables", got)
		}
		d.failure = nil
		if got := runFor(New(cfg), time.Hour).Status(); got.Last.Error != "" || got.Age >= 3600 {
			t.Errorf("got %+v, want a complete check", got)
		}
		b, err := os.ReadFile(cfg.Path)
		testkit.Must(t, err)
		testkit.Must(t, os.WriteFile(cfg.Path, bytes.Replace(b, []byte(`"table":2`), []byte(`"table":3`), 1), 0o600))
		if got := New(cfg).Status(); got.Last.Number != 0 {
			t.Errorf("got %+v from a damaged file", got)
		}
	})
}

package status

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/client/status/statustest"
	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/kv"
)

// withDisk adds a disk of 900 MB, with 50 MB free, to a node's answer.
func withDisk(answer string, state coordinator.DiskState, room int) string {
	disk := fmt.Sprintf(`"disk":{"state":%q,"size_bytes":900000000,"free_bytes":50000000,"reserve_bytes":16000000,"room_bytes":%d},"shards"`, state, room)
	return strings.Replace(answer, `"shards"`, disk, 1)
}

// printedLines returns the lines of `manykv status`, with single spaces between columns.
func printedLines(v *View) (lines []string) {
	for line := range strings.Lines(printed(v, false)) {
		lines = append(lines, strings.Join(strings.Fields(line), " "))
	}
	return lines
}

func TestStatusDescribesEachStateOfADisk(t *testing.T) {
	for _, c := range []struct {
		state coordinator.DiskState
		room  int
		row   string
		notes []string
		red   bool
	}{
		{coordinator.DiskOK, 30e6, "n1 50 MB of 900 MB 16 MB 30 MB ok", nil, false},
		{coordinator.DiskLow, 20e6, "n1 50 MB of 900 MB 16 MB 20 MB low", []string{"n1: the disk is getting full (50 MB free)"}, false},
		{coordinator.DiskFull, 0, "n1 50 MB of 900 MB 16 MB 0.0 MB full", []string{"n1: the disk is full (50 MB free)"}, true},
		{coordinator.DiskExhausted, 0, "n1 50 MB of 900 MB 16 MB 0.0 MB exhausted",
			[]string{"n1: the disk is exhausted, so replicas that their shards can do without are paused (50 MB free)"}, true},
	} {
		v := NewView(statustest.NodesSay(t, withDisk(statustest.WholeN1, c.state, c.room), statustest.WholeN2), nil)
		lines := printedLines(v)
		for _, want := range append([]string{"DISK FREE RESERVE FILE ROOM FOR DATA STATE", c.row}, c.notes...) {
			if !slices.Contains(lines, want) {
				t.Errorf("%s: no line %q in\n%s", c.state, want, strings.Join(lines, "\n"))
			}
		}
		if got := v.Problems(); len(got) > 0 {
			t.Errorf("%s: got the problems %q, want none while all shards accept writes", c.state, got)
		}
		page := v.Console()
		want := strings.ReplaceAll(strings.Join(c.notes, "\n"), "50 MB", "47.7 MiB")
		if got := strings.Join(texts(page.Notes), "\n"); got != want {
			t.Errorf("%s: got the notes %q, want %q", c.state, got, want)
		}
		if n := page.Nodes; n[0].Free != "47.7 MiB" || n[0].Bad != c.red || n[1].Free != "" { // n2 reports no disk
			t.Errorf("%s: the console shows %+v", c.state, n)
		}
	}
}

func TestAShardThatRefusesDataIsAProblem(t *testing.T) {
	refusing := strings.Replace(statustest.WholeN2, `"role":"leader"`, `"role":"leader","no_space":true`, 1)
	v := NewView(statustest.NodesSay(t, statustest.WholeN1, withDisk(refusing, coordinator.DiskFull, 0)), nil)
	want := []string{"disks are full: 1 shard refuses new data (1); reads and deletes still work"}
	if got := v.Problems(); !slices.Equal(got, want) {
		t.Fatalf("got the problems %q, want %q", got, want)
	}
	if help := v.Console().Alerts[0].Help; !strings.Contains(help, "Delete keys or buckets") {
		t.Errorf("got the help %q, want a way to free space", help)
	}
}

func TestManyLowDisksShareANote(t *testing.T) {
	low := withDisk(`{"state":"serving","shards":[]}`, coordinator.DiskLow, 20e6)
	v := NewView(statustest.NodesSay(t, low, low, low, low, low), nil)
	want := []string{"5 nodes have little disk space (n1, n2, n3, n4, n5); for example, n1: the disk is getting full (50 MB free)"}
	if got := texts(v.notes()); !slices.Equal(got, want) {
		t.Errorf("got the notes %q, want %q", got, want)
	}
}

func TestOnlyAWarningAsksForTheLargestBuckets(t *testing.T) {
	view := func(state coordinator.DiskState) *View {
		return NewView(statustest.NodesSay(t, withDisk(statustest.WholeN1, state, 0), statustest.WholeN2), nil)
	}
	view(coordinator.DiskOK).NameBuckets(t.Context(), func(context.Context) ([]kv.BucketSize, error) {
		t.Error("a healthy cluster was asked for sizes")
		return nil, nil
	})

	v := view(coordinator.DiskLow)
	v.NameBuckets(t.Context(), func(context.Context) ([]kv.BucketSize, error) {
		return []kv.BucketSize{{Name: "a", Bytes: 1}, {Name: "b\u202e", Bytes: 2048}, {Name: "c", Bytes: 3 << 30, Estimated: true}, {Name: "d", Bytes: 9}}, nil
	})
	want := []string{"n1: the disk is getting full (50 MB free)", `largest buckets: "c" (about 3 GiB), "b\u202e" (2 KiB), "d" (9 B)`}
	if got := texts(v.notes()); !slices.Equal(got, want) || !v.Console().Notes[0].Disk {
		t.Errorf("got the notes %+v, want %q, the first about a disk", v.notes(), want)
	}

	v = view(coordinator.DiskLow)
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		v.NameBuckets(t.Context(), func(ctx context.Context) ([]kv.BucketSize, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		})
		if got, took := texts(v.notes()), time.Since(start); !slices.Equal(got, want[:1]) || took > time.Second {
			t.Errorf("without sizes: got %q after %v, want %q within 1s", got, took, want[:1])
		}
	})
}

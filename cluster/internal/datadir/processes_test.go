package datadir

import (
	"os"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/manykv/manykv/internal/testkit"
)

func TestLineageIncludes(t *testing.T) {
	l := Lineage{{Number: 5, ID: 50, Record: 100}, {Number: 6, ID: 60, Record: 200}}
	for _, c := range []struct {
		name string
		seen Process
		want bool
	}{
		{"nothing", Process{}, true},
		{"the running process", Process{Number: 6, ID: 60, Record: 200}, true},
		{"the previous process", Process{Number: 5, ID: 50, Record: 90}, true},
		{"a process that is no longer listed", Process{Number: 2, ID: 20, Record: 100}, true},
		{"a later state of the running process", Process{Number: 6, ID: 60, Record: 201}, false},
		{"a later state of the previous process", Process{Number: 5, ID: 50, Record: 101}, false},
		{"a longer journal of a process that is no longer listed", Process{Number: 2, ID: 20, Record: 101}, false},
		{"the process of a copy", Process{Number: 6, ID: 61, Record: 100}, false},
		{"a later process", Process{Number: 7, ID: 70, Record: 0}, false},
	} {
		if got := l.Includes(c.seen); got != c.want {
			t.Errorf("%s: got %v, want %v", c.name, got, c.want)
		}
	}
}

func TestProcessesOutlastRestarts(t *testing.T) {
	d, err := Open(t.TempDir(), "n1")
	testkit.Must(t, err)
	defer func() { testkit.Must(t, d.Close()) }()
	first, err := d.StartProcess(0, func(err error) { t.Error(err) })
	testkit.Must(t, err)
	other := Process{Number: 3, ID: 30, Record: 300}
	first.Accept("n2", Lineage{other})
	testkit.Must(t, first.Close())
	if first.Save() == nil {
		t.Error("a process that has ended can overwrite the file")
	}

	p := first
	for i := range MaxLineage + 1 {
		announced := p.Lineage(uint64(i)).Last()
		p, err = d.StartProcess(uint64(i), func(err error) { t.Error(err) })
		testkit.Must(t, err)
		if l := p.Lineage(uint64(i)); !l.Includes(announced) || !l.Includes(first.Lineage(0).Last()) || len(l) > MaxLineage {
			t.Fatalf("after %+v, the lineage is %+v", announced, l)
		}
	}
	if got := p.Saved("n2"); got != other {
		t.Errorf("n2's process is %+v, want %+v", got, other)
	}

	refusal := p.Refuse("too old")
	if _, err := d.StartProcess(99, func(err error) { t.Error(err) }); err == nil || err.Error() != refusal.Error() {
		t.Errorf("a refused directory starts with %v, want %v", err, refusal)
	}
	testkit.Must(t, d.Update(func(id *Identity) error { id.Storage++; return nil }))
	if _, err := d.StartProcess(0, func(err error) { t.Error(err) }); err != nil {
		t.Errorf("a new directory inherits the refusal: %v", err)
	}

	testkit.Must(t, os.Truncate(d.Path(processFile), 40))
	if _, err := d.StartProcess(0, func(err error) { t.Error(err) }); err == nil || !strings.Contains(err.Error(), "damaged") {
		t.Errorf("a damaged file: %v", err)
	}
}

func TestABadWriteOfProcessesIsFatal(t *testing.T) {
	for name, hangs := range map[string]bool{"fails": false, "hangs": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				d, err := Open(t.TempDir(), "n1")
				testkit.Must(t, err)
				defer func() { testkit.Must(t, d.Close()) }()
				fatal := 0
				p, err := d.StartProcess(0, func(error) { fatal++ })
				testkit.Must(t, err)
				p.write = func(string, any) error {
					if hangs {
						<-t.Context().Done()
					}
					return os.ErrPermission
				}
				p.Accept("n2", Lineage{{Number: 1, ID: 10}})
				if p.Save() == nil || p.Saved("n2") != (Process{}) {
					t.Error("the write counts as done")
				}
				if p.Close() == nil || fatal != 1 {
					t.Errorf("fatal was called %d times, want one call, no retry and an error from Close", fatal)
				}
			})
		})
	}
}

//go:build linux

package report

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/manykv/manykv/jepsen/check"
	"github.com/manykv/manykv/jepsen/nemesis"
	"github.com/manykv/manykv/jepsen/testbed"
)

// Names of the files of a report, in the folder of a run.
const (
	summaryFile = "run.json"
	pageFile    = "report.html"
)

// Run is the result of a run.
type Run struct {
	Replay     string           `json:"replay"` // the command that repeats the run
	Seed       uint64           `json:"seed"`
	Nodes      int              `json:"nodes"`
	Length     time.Duration    `json:"length_ns"` // how long faults were injected
	Took       time.Duration    `json:"took_ns"`
	Operations int              `json:"operations"` // client operations that were checked
	Checks     []Check          `json:"checks"`
	Faults     []nemesis.Record `json:"faults"`
	Skipped    int              `json:"faults_skipped"`   // faults that were skipped because another one held what they needed
	Growth     *nemesis.Growth  `json:"growth,omitempty"` // nil if no fault changes the layout

	Probes  []testbed.Probe   `json:"-"` // the writes that reached all shards, by their end
	Samples []testbed.Sample  `json:"-"` // the state of the nodes while such writes failed or were slow
	History []check.Operation `json:"-"` // the operations of the tasks registers and http
	Calls   string            `json:"-"` // a table of that task's calls and their results
	Broken  []string          `json:"-"` // its keys that are not known to be linearizable
}

// summary is what run.json holds.
type summary struct {
	Verdict string `json:"verdict"`
	*Run
	Recovery []Recovery `json:"recovery"`
	Broken   []string   `json:"broken,omitempty"`
}

// Err returns the failed checks; nil if there are none.
func (r *Run) Err() error { return failures(r.Checks) }

// Verdict returns the result of a run in one line.
func (r *Run) Verdict() string {
	word := "PASS"
	failed := 0
	for _, c := range r.Checks {
		if !c.OK {
			word = "FAIL"
			failed++
		}
	}
	grown := ""
	if g := r.Growth; g != nil {
		grown = fmt.Sprintf(", %d splits, %d nodes added", g.Splits, g.Added)
	}
	return fmt.Sprintf("%s: %d client operations checked, %d faults of %d kinds%s, %d of %d checks failed", word, r.Operations, len(r.Faults), len(kindsOf(r.Faults)), grown, failed, len(r.Checks))
}

// kindsOf returns the different kinds of faults, sorted.
func kindsOf(faults []nemesis.Record) (kinds []string) {
	for _, f := range faults {
		kinds = append(kinds, f.Kind)
	}
	slices.Sort(kinds)
	return slices.Compact(kinds)
}

// Save writes what is needed to understand a run into a folder: the summary, the
// history, the operations on broken keys with porcupine's pictures of the first, and the
// page.
func (r *Run) Save(dir string) error {
	text, err := json.MarshalIndent(summary{r.Verdict(), r, r.Recovery(), r.Broken}, "", "  ")
	pictures, brokenErr := check.SaveBroken(dir, r.History, r.Broken)
	var html bytes.Buffer
	pageErr := r.page(pictures).write(&html)
	return errors.Join(err, brokenErr, pageErr,
		os.WriteFile(filepath.Join(dir, summaryFile), append(text, '\n'), 0o644),
		os.WriteFile(filepath.Join(dir, pageFile), html.Bytes(), 0o644),
		check.WriteHistory(filepath.Join(dir, check.HistoryFile), r.History))
}

// checksText returns a line for each check.
func checksText(checks []Check) string {
	var b strings.Builder
	for _, c := range checks {
		mark := "ok    "
		if !c.OK {
			mark = "FAILED"
		}
		fmt.Fprintf(&b, "%s  %s: %s\n", mark, c.Name, c.Detail)
	}
	return b.String()
}

// Text returns the checks, the faults and the calls as text for a terminal.
func (r *Run) Text() string {
	var b strings.Builder
	b.WriteString(checksText(r.Checks))
	b.WriteString("time until every shard accepted writes:\n")
	for _, recovery := range r.Recovery() {
		fmt.Fprintln(&b, " ", recovery)
	}
	b.WriteString(r.Calls)
	return b.String()
}

// Check is one thing that must hold.
type Check struct {
	Name   string `json:"name"`
	OK     bool   `json:"ok"`
	Detail string `json:"detail"`
}

// CheckOf returns a failed check or, if err is nil, a passed one with the detail good.
func CheckOf(name string, err error, good string) Check {
	if err != nil {
		return Check{Name: name, Detail: err.Error()}
	}
	return Check{Name: name, OK: true, Detail: good}
}

func failures(checks []Check) error {
	var errs []error
	for _, c := range checks {
		if !c.OK {
			errs = append(errs, fmt.Errorf("%s: %s", c.Name, c.Detail))
		}
	}
	return errors.Join(errs...)
}

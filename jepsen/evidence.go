//go:build unix

package jepsen

import (
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// Names of the files of a run, in its folder.
const (
	HistoryFile = "history.jsonl.gz"
	SummaryFile = "run.json"
	PageFile    = "report.html"
	brokenFile  = "broken.jsonl"
)

// RunSummary is what run.json holds.
type RunSummary struct {
	Verdict    string        `json:"verdict"`
	Replay     string        `json:"replay"` // the command that repeats the run
	Seed       uint64        `json:"seed"`
	Nodes      int           `json:"nodes"`
	Length     time.Duration `json:"length_ns"`
	Took       time.Duration `json:"took_ns"`
	Operations int           `json:"operations"`
	Checks     []Check       `json:"checks"`
	Faults     []Fault       `json:"faults"`
	Skipped    int           `json:"faults_skipped"`
	Growth     *Growth       `json:"growth,omitempty"`
	Recovery   []Recovery    `json:"recovery"`
	Broken     []string      `json:"broken,omitempty"` // keys that are not known to be linearizable
}

// Verdict returns the result of a run in one line.
func (r *Result) Verdict() string {
	kinds := make(map[string]bool)
	for _, f := range r.Faults {
		kinds[f.Kind] = true
	}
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
	return fmt.Sprintf("%s: %d client operations checked, %d faults of %d kinds%s, %d of %d checks failed", word, r.Operations, len(r.Faults), len(kinds), grown, failed, len(r.Checks))
}

// Save writes what is needed to understand a run into a folder: the summary, the
// history, the operations on broken keys with porcupine's pictures of the first, and the
// page.
func (r *Result) Save(dir string, cfg Config) error {
	about := r.summary(cfg)
	text, err := json.MarshalIndent(about, "", "  ")
	pictures, brokenErr := saveBroken(dir, r.history, about.Broken)
	return errors.Join(err, brokenErr,
		os.WriteFile(filepath.Join(dir, SummaryFile), append(text, '\n'), 0o644),
		writeFile(filepath.Join(dir, PageFile), r.page(cfg, pictures).write),
		writeFile(filepath.Join(dir, HistoryFile), func(w io.Writer) error {
			z, _ := gzip.NewWriterLevel(w, gzip.BestSpeed) // fails only for an invalid level
			return errors.Join(WriteLines(z, r.history), z.Close())
		}))
}

// writeFile creates a file with the content that write produces.
func writeFile(path string, write func(w io.Writer) error) error {
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	return errors.Join(write(f), f.Close())
}

// saveBroken writes the operations on broken keys into a folder, if there are any,
// and porcupine's pictures of the first, whose files it returns.
func saveBroken(dir string, operations []Operation, keys []string) (pictures []string, err error) {
	if len(keys) > 0 {
		err = writeHistory(filepath.Join(dir, brokenFile), OfKeys(operations, keys))
	}
	for _, key := range firstFew(keys) { // a broken run may break every key
		name := key + ".html"
		err = errors.Join(err, Visualize(operations, key, filepath.Join(dir, name)))
		pictures = append(pictures, name)
	}
	return pictures, err
}

func (r *Result) summary(cfg Config) RunSummary {
	return RunSummary{
		Verdict: r.Verdict(), Replay: cfg.Replay, Seed: cfg.Seed, Nodes: cfg.Nodes, Length: cfg.Length, Took: r.Took,
		Operations: r.Operations, Checks: r.Checks, Faults: r.Faults, Skipped: r.Skipped, Growth: r.Growth, Recovery: r.Recovery(),
		Broken: slices.Concat(r.verdict.Broken, r.verdict.Undecided),
	}
}

func writeHistory(path string, operations []Operation) error {
	return writeFile(path, func(w io.Writer) error { return WriteLines(w, operations) })
}

// ReadHistory reads a history that Save wrote.
func ReadHistory(path string) (_ []Operation, err error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	z, err := gzip.NewReader(f)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return ReadLines(z)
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
func (r *Result) Text() string {
	var b strings.Builder
	b.WriteString(checksText(r.Checks))
	b.WriteString("time until every shard accepted writes, after single faults:\n")
	for _, recovery := range r.Recovery() {
		fmt.Fprintln(&b, " ", recovery)
	}
	b.WriteString(r.tally.String())
	return b.String()
}

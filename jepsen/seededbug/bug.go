package seededbug

import (
	"embed"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"
)

//go:embed patches/*.patch
var patches embed.FS

// variable is the environment variable that names the enabled bug.
const variable = "MANYKV_MUTANT"

// Bug is a parsed patch.
type Bug struct {
	Name, Description string

	// Package and Test name the test that must fail, as in "Test: fsm TestSplit".
	Package, Test string

	// Checks are the checks of a fault run that the bug breaks; no other failure counts as a
	// detection. The name of a task stands for all of its checks.
	Checks []string
	// Faults, Tasks and Pace configure the fault runs that are most likely to reveal the bug. They
	// have the defaults of jepsen.Config.
	Faults, Tasks []string
	Pace          int
	// Time is the length of the shortest fault run that can reveal the bug; 0 if any can.
	Time time.Duration

	hunks []hunk
}

// hunk is one change to a file.
type hunk struct {
	file    string   // relative to the module's root
	creates bool     // the file is new
	lines   []string // each begins with ' ', '-' or '+'
}

// Env returns the entry of a process's environment that enables the bug.
func (b *Bug) Env() string { return variable + "=" + b.Name }

// All returns all bugs, in the order of their files' names.
func All() ([]*Bug, error) {
	entries, err := patches.ReadDir("patches")
	if err != nil {
		return nil, err
	}
	var bugs []*Bug
	for _, entry := range entries {
		text, err := patches.ReadFile("patches/" + entry.Name())
		if err != nil {
			return nil, err
		}
		b, err := parse(strings.TrimSuffix(entry.Name(), ".patch"), string(text))
		if err != nil {
			return nil, fmt.Errorf("%s: %w", entry.Name(), err)
		}
		bugs = append(bugs, b)
	}
	return bugs, nil
}

func parse(name, text string) (*Bug, error) {
	description, rest, _ := strings.Cut(text, "\n\n")
	fields, diff, _ := strings.Cut(rest, "\n\n")
	b := &Bug{Name: name, Description: strings.ReplaceAll(description, "\n", " ")}
	for line := range strings.SplitSeq(fields, "\n") {
		if err := b.parseField(line); err != nil {
			return nil, err
		}
	}
	if b.Test == "" && b.Checks == nil {
		return nil, errors.New(`want "Test: PACKAGE NAME", "Checks: NAMES" or both`)
	}
	if !strings.Contains(diff, strconv.Quote(name)) {
		return nil, fmt.Errorf("the diff never compares mutant with %q", name)
	}
	return b, b.parseDiff(diff)
}

func (b *Bug) parseField(line string) (err error) {
	field, value, _ := strings.Cut(line, ": ")
	list := strings.Split(value, ", ")
	switch field {
	case "Test":
		b.Package, b.Test, _ = strings.Cut(value, " ")
	case "Checks":
		b.Checks = append(b.Checks, list...)
	case "Faults":
		b.Faults = append(b.Faults, list...)
	case "Tasks":
		b.Tasks = append(b.Tasks, list...)
	case "Pace":
		b.Pace, err = strconv.Atoi(value)
	case "Time":
		b.Time, err = time.ParseDuration(value)
	default:
		err = fmt.Errorf("unknown field %q, want Test, Checks, Faults, Tasks, Pace or Time", field)
	}
	return err
}

func (b *Bug) parseDiff(diff string) error {
	file, inHunk := "", false
	for line := range strings.SplitSeq(diff, "\n") {
		switch marker, path, _ := strings.Cut(line, " "); {
		case line == "":
		case marker == "---":
			file, inHunk = path, false
		case marker == "+++":
			file, inHunk = "", true
			b.hunks = append(b.hunks, hunk{file: path, creates: true})
		case marker == "@@" && file != "":
			inHunk = true
			b.hunks = append(b.hunks, hunk{file: file})
		case inHunk && strings.Contains(" -+", line[:1]):
			h := &b.hunks[len(b.hunks)-1]
			h.lines = append(h.lines, line)
		default:
			return fmt.Errorf(`unexpected line %q, want "--- FILE", "@@", then lines with " ", "-" or "+"`, line)
		}
	}
	return nil
}

// Package cgroup reads the limits that Linux's control groups, version 1 or 2, put on this process.
//
// A limit is the smallest one of the process's group and its visible ancestors, even if other processes share it.
// Without a limit, and on systems without control groups, it is 0. An error means that there may be an unknown limit.
//
// The package only reads, and keeps no state. Its functions take the root of the file system, os.DirFS("/").
package cgroup

import (
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strconv"
	"strings"
)

// unlimited stands for no limit. Version 1 reports that as a number of bytes just below 2^63.
const unlimited = 1 << 62

// Memory returns how many bytes the process may use before the kernel throttles it (memory.high) or kills it.
func Memory(root fs.FS) (int64, error) {
	g, err := find(root, "memory")
	if err != nil {
		return 0, err
	}
	var bytes float64
	if g.v1 {
		// The kernel includes the ancestors that apply, even those that a container cannot see.
		bytes = min(g.number(g.dirs[0], "memory.limit_in_bytes", 0), g.hierarchicalLimit())
	} else {
		bytes = g.smallest(func(dir string) float64 {
			return min(g.number(dir, "memory.max", 0), g.number(dir, "memory.high", 0))
		})
	}
	if g.err != nil || bytes >= unlimited {
		return 0, g.err
	}
	return max(int64(bytes), 1), nil // 0 would mean no limit
}

// CPUs returns the process's CPU quota in cores, which may be a fraction.
func CPUs(root fs.FS) (float64, error) {
	g, err := find(root, "cpu")
	if err != nil {
		return 0, err
	}
	cores := g.smallest(func(dir string) float64 {
		quotaFile, periodFile, periodField := "cpu.max", "cpu.max", 1
		if g.v1 {
			quotaFile, periodFile, periodField = "cpu.cfs_quota_us", "cpu.cfs_period_us", 0
		}
		quota := g.number(dir, quotaFile, 0)
		if quota >= unlimited {
			return unlimited
		}
		return quota / g.number(dir, periodFile, periodField)
	})
	if g.err != nil || cores >= unlimited {
		return 0, g.err
	}
	return cores, nil
}

// group reads the files of the process's group in one hierarchy.
type group struct {
	root fs.FS
	v1   bool
	dirs []string // the group's directory, then those of its ancestors; empty without control groups
	err  error    // the first error in reading a file
}

func (g *group) smallest(limit func(dir string) float64) float64 {
	smallest := float64(unlimited)
	for _, dir := range g.dirs {
		smallest = min(smallest, limit(dir))
	}
	return smallest
}

// fields returns the words of a file. found is false if it is missing, as it is where a controller is off.
func (g *group) fields(name string) (words []string, found bool) {
	text, err := fs.ReadFile(g.root, name)
	if g.err == nil && !errors.Is(err, fs.ErrNotExist) {
		g.err = err
	}
	return strings.Fields(string(text)), err == nil
}

// number returns a field of a file, or unlimited if the file is missing.
func (g *group) number(dir, file string, field int) float64 {
	name := path.Join(dir, file)
	words, found := g.fields(name)
	if !found {
		return unlimited
	}
	return g.parse(name, words, field)
}

func (g *group) hierarchicalLimit() float64 {
	name := path.Join(g.dirs[0], "memory.stat")
	words, _ := g.fields(name)
	i := slices.Index(words, "hierarchical_memory_limit")
	if i < 0 {
		return unlimited
	}
	return g.parse(name, words, i+1)
}

func (g *group) parse(name string, words []string, field int) float64 {
	var word string
	if field < len(words) {
		word = words[field]
	}
	if word == "max" || word == "-1" {
		return unlimited
	}
	n, err := strconv.ParseUint(word, 10, 64)
	if err != nil && g.err == nil {
		g.err = fmt.Errorf("/%s has %q, want a number or max", name, word)
	}
	return float64(n)
}

package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
)

// guestWork lists the functions of guests/wit/world.wit. set-many comes first, because it writes what the others read.
var guestWork = []struct {
	function, label string
	units           float64 // the time of a call is divided by this
	result          string
}{
	{"set-many", "`set-many`, for each key", 2000, "2000"},
	{"get-many", "`get-many`, for each key", 2000, "200000"},
	{"request", "a request", 1, "10000"},
	{"arithmetic", "a loop", 1, "933429"},
}

// runHosts compares the CPU time of guests in this host, a release's and wasmtime, and prints a table.
func runHosts(ctx context.Context, o *options, about *report) error {
	if len(o.hosts) != 3 || len(o.guests) == 0 {
		return errors.New("hosts needs --guests, and three programs in --hosts")
	}
	about.addVersion("manykv " + about.Commit)
	mine, release, wasmtime := o.hosts[0], o.hosts[1], o.hosts[2]
	name := strings.TrimSuffix(strings.TrimPrefix(filepath.Base(release), "manykv-"), "-host")
	table := fmt.Sprintf("| guest | CPU time, µs | manykv | %[1]s | wasmtime | ÷ %[1]s | ÷ wasmtime |\n|---|---|%[2]s\n", name, strings.Repeat("--:|", 5))
	for _, guest := range o.guests {
		for _, host := range o.hosts { // fills the caches of compiled code
			if _, err := measureHost(ctx, host, guest, 0); err != nil {
				return err
			}
		}
		rounds := make([]map[string][]float64, len(guestWork)) // by function and host
		for i := range rounds {
			rounds[i] = make(map[string][]float64)
		}
		for _, host := range inTurn(o.rounds, o.hosts) {
			times, err := measureHost(ctx, host, guest, o.duration.Milliseconds())
			if err != nil {
				return err
			}
			progress("%s, %s: %.4g µs", filepath.Base(guest), host, times)
			for i, t := range times {
				rounds[i][host] = append(rounds[i][host], t)
			}
		}
		for i, r := range rounds {
			table += fmt.Sprintf("| %s | %s | %s | %s | %s | %s | %s |\n", filepath.Base(guest), guestWork[i].label,
				number(median(r[mine])), number(median(r[release])), number(median(r[wasmtime])),
				ratioOf(r[mine], r[release]), ratioOf(r[mine], r[wasmtime]))
		}
	}
	fmt.Printf("%sMedians of %d rounds of %v.\n\n%s", about.heading(), o.rounds, o.duration, table)
	return nil
}

// measureHost runs a program like host/main.go, checks its results, and returns the microseconds for each of guestWork.
func measureHost(ctx context.Context, host, guest string, milliseconds int64) ([]float64, error) {
	cmd := exec.CommandContext(ctx, host, guest, strconv.FormatInt(milliseconds, 10))
	for _, w := range guestWork {
		cmd.Args = append(cmd.Args, w.function)
	}
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("%s: %w", cmd, err)
	}
	lines := bytes.NewReader(out)
	var times []float64
	for _, w := range guestWork {
		var microseconds float64
		var result string
		if _, err := fmt.Fscanln(lines, &microseconds, &result); err != nil || result != w.result {
			return nil, fmt.Errorf("%s printed %q, want a time and %s for %s", cmd, out, w.result, w.function)
		}
		times = append(times, microseconds/w.units)
	}
	return times, nil
}

package check

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"
)

// Effect is what a disturbance does to a continuous backup.
type Effect int

// The effects of disturbances.
const (
	Failover    Effect = iota // one node at a time stops
	Outage                    // several nodes stop at once
	Obstruction               // nodes are slow, full or cut off
	absence                   // the backup process is down
)

// Disturbance is a fault that can contribute to a gap.
type Disturbance struct {
	Period
	Name   string
	Effect Effect
}

// aftermath is how long a disturbance still counts after its end, while nodes start, elect leaders
// and reconnect. It is the time within which a cluster must accept writes again.
const aftermath = 10 * time.Second

var gapLine = regexp.MustCompile(`gap after (\S+) \((\w+)\)`)

// loggedGap is a gap that the backup process has reported.
type loggedGap struct {
	Period // the time from the start of the gap until the report
	cause  string
}

// Gaps checks that the backup process has logged a cause for each gap between an archive's periods,
// and that disturbances justify all causes. It returns a description of each gap, on further lines.
func Gaps(periods []Period, log string, faults []Disturbance) (text string, err error) {
	logged, absences := readBackupLog(log)
	all := slices.Concat(faults, absences)
	for i := 1; i < len(periods); i++ {
		from, to := periods[i-1].To, periods[i].From
		var causes []string
		ok := slices.ContainsFunc(logged, func(g loggedGap) bool { return g.From.Equal(from) })
		if !ok {
			causes = append(causes, "NO CAUSE")
		}
		for _, g := range logged {
			if g.From.Before(from) || !g.From.Before(to) {
				continue
			}
			cause, justified := g.explain(all)
			ok = ok && justified
			if !slices.Contains(causes, cause) {
				causes = append(causes, cause)
			}
		}
		text += fmt.Sprintf("\n        gap of %v after %s: %s",
			to.Sub(from), from.UTC().Format("15:04:05.000"), strings.Join(causes, "; "))
		if !ok {
			err = fmt.Errorf("%w: the faults do not justify every gap", ErrLowCoverage)
		}
	}
	return text, err
}

// explain names the gap's cause and the disturbances at its time, and reports whether they justify it.
func (g loggedGap) explain(all []Disturbance) (text string, justified bool) {
	var names []string
	count := make(map[Effect]int)
	for _, d := range all {
		end := d.To
		if d.Effect != absence { // a gap that follows from an absence begins before its end
			end = end.Add(aftermath)
		}
		if d.From.Before(g.To) && end.After(g.From) {
			names = append(names, d.Name)
			count[d.Effect]++
		}
	}
	// A replica that was cut off may install a snapshot, and then lacks changes as if it had restarted.
	severe := count[Outage] > 0 || count[Failover]+count[Obstruction]+min(count[absence], 1) > 1
	switch g.cause {
	case "restart":
		justified = severe
	case "overflow", "undated":
		justified = severe || count[Obstruction]+count[absence] > 0
	}
	text = fmt.Sprintf("%s during %q", g.cause, names)
	if !justified {
		text = "UNJUSTIFIED " + text
	}
	return text, justified
}

// readBackupLog returns the gaps in the log of the backup process, and the times when it was down.
func readBackupLog(log string) (gaps []loggedGap, absences []Disturbance) {
	const firstPolls = time.Second // the time that a process needs to reach all nodes
	var stopped time.Time
	for line := range strings.Lines(log) {
		stamp, message, _ := strings.Cut(line, " ")
		at, err := time.Parse(time.RFC3339, stamp)
		if err != nil {
			continue
		}
		latest := at.Add(time.Second) // the process logs whole seconds
		switch found := gapLine.FindStringSubmatch(message); {
		case found != nil:
			if from, err := time.Parse(time.RFC3339, found[1]); err == nil {
				gaps = append(gaps, loggedGap{Period{From: from, To: latest}, found[2]})
			}
		case strings.HasPrefix(message, "TEST: SIG") && stopped.IsZero():
			stopped = at
		case strings.HasPrefix(message, "continuing the archive") && !stopped.IsZero():
			down := Period{From: stopped, To: latest.Add(firstPolls)}
			absences = append(absences, Disturbance{Period: down, Name: "backup process down", Effect: absence})
			stopped = time.Time{}
		}
	}
	return gaps, absences
}

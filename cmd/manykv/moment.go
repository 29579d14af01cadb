package main

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/manykv/manykv/internal/config"
)

var (
	errMoment = errors.New("want a time with its zone as UTC or an offset, such as 2026-12-28T09:41:00Z or " +
		"'2026-12-28 10:41 +0100', Unix seconds such as @1798450860, a span such as '10m ago', or 'latest'")
	errSpan = errors.New("want a span in seconds, minutes, hours or days, such as '10m ago' or '2 hours ago'")
)

// momentFlag is the value of a flag that takes a moment.
type momentFlag struct {
	time    time.Time
	warning string // how an ambiguous span was read, if it was one
}

// set also accepts ambiguous spans such as "10 ago" and "1M ago", because scripts may rely on them.
func (m *momentFlag) set(text string) error {
	moment, refusal := parseMoment(text)
	*m = momentFlag{time: moment}
	if !errors.Is(refusal, errSpan) {
		return refusal
	}
	compact := strings.ToLower(strings.Join(strings.Fields(text), ""))
	span, err := config.Duration(strings.TrimSuffix(compact, "ago"))
	if err != nil || span < 0 {
		return refusal
	}
	m.time = time.Now().Add(-span)
	m.warning = fmt.Sprintf("warning: reading %q as %v ago; use the units s, m (minutes), h or d", text, span)
	return nil
}

func (m *momentFlag) warn(t *cli) {
	if m.warning != "" {
		t.note(m.warning)
	}
}

// parseMoment reads a moment as people type it and logs print it. It returns the zero time for
// "latest". It never guesses a zone or a unit, because a wrong guess would restore the wrong data.
func parseMoment(text string) (time.Time, error) {
	text = strings.Join(strings.Fields(text), " ")
	upper := strings.ToUpper(text)
	var moment time.Time
	switch {
	case upper == "LATEST":
		return time.Time{}, nil
	case strings.HasSuffix(upper, "AGO"):
		return parseSpan(text[:len(text)-len("ago")], time.Now())
	case unixSeconds.MatchString(text):
		seconds, _ := time.ParseDuration(text[1:] + "s") // 0 after an overflow
		moment = time.Unix(0, 0).Add(seconds)
	default:
		moment = parseTimestamp(upper)
	}
	if moment.Unix() <= 0 {
		return time.Time{}, errMoment
	}
	return moment, nil
}

var (
	unixSeconds = regexp.MustCompile(`^@\d+(\.\d+)?$`)
	// zoneAfterOffset matches the redundant name that Go prints, as in "+0100 CET".
	zoneAfterOffset = regexp.MustCompile(`( [+-]\d{4}) [A-Z]{3,5}$`)
	spanPart        = regexp.MustCompile(`^([\d.]+) ?(\pL+),? ?`)
)

// timestampLayouts have "#" in place of the zone. Seconds may always have a fraction.
var timestampLayouts = []string{
	"2006-01-02T15:04:05#", "2006-01-02T15:04#", "2006-01-02 15:04:05#", "2006-01-02 15:04#",
	"20060102T150405#",          // the names of backups
	"2006/01/02 15:04:05#",      // Go's package log
	"Mon 2006-01-02 15:04:05#",  // systemd
	"Mon Jan 2 15:04:05# 2006",  // date
	"Mon Jan 2 15:04:05 2006#",  // git
	"Mon, 2 Jan 2006 15:04:05#", // HTTP and kubectl
	"2/Jan/2006:15:04:05#",      // access logs
}

// parseTimestamp reads a time in upper case, or returns the zero time. It accepts no zone names but
// UTC and GMT, because many others are ambiguous.
func parseTimestamp(text string) time.Time {
	text = zoneAfterOffset.ReplaceAllString(text, "$1")
	text = strings.NewReplacer("UTC", "Z", "GMT", "Z").Replace(text)
	for _, layout := range timestampLayouts {
		for _, zone := range []string{"Z07:00", "Z0700", "Z07", " Z07:00", " Z0700", " Z07"} {
			if t, err := time.Parse(strings.Replace(layout, "#", zone, 1), text); err == nil {
				return t
			}
		}
	}
	return time.Time{}
}

// spanUnits maps words to the units of config.Duration.
var spanUnits = map[string]string{
	"sec": "s", "second": "s", "min": "m", "minute": "m", "hr": "h", "hour": "h", "day": "d",
}

// parseSpan returns the time that lies a span such as "1h 30m" or "2 days" before another.
func parseSpan(text string, before time.Time) (time.Time, error) {
	for {
		part := spanPart.FindStringSubmatch(text)
		if len(part) == 0 || part[2] == "M" { // some tools mean months by it
			return time.Time{}, errSpan
		}
		unit := strings.ToLower(part[2])
		if short, isWord := spanUnits[strings.TrimSuffix(unit, "s")]; isWord {
			unit = short
		}
		span, err := config.Duration(part[1] + unit)
		if err != nil {
			return time.Time{}, errSpan
		}
		before = before.Add(-span)
		text = text[len(part[0]):]
		if text == "" {
			return before, nil
		}
	}
}

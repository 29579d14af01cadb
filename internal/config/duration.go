package config

import (
	"errors"
	"math"
	"regexp"
	"strconv"
	"time"
)

var (
	errDuration = errors.New("want a duration, such as 250ms, 5s, 2m or 7d")
	// withDays matches the sign, the days, and the smaller units that may follow them.
	withDays = regexp.MustCompile(`^([+-]?)([0-9.]+)d([0-9.].*)?$`)
)

// Duration parses a duration, such as 250ms, 5s, 1h30m, 7d or 1d12h. A day has 24 hours. A plain number is in seconds.
func Duration(text string) (time.Duration, error) {
	if seconds, err := strconv.ParseFloat(text, 64); err == nil && math.Abs(seconds) < math.MaxInt64/float64(time.Second) {
		return time.Duration(seconds * float64(time.Second)), nil
	}
	if found := withDays.FindStringSubmatch(text); found != nil {
		return sumOfDays(found[1] == "-", found[2], found[3])
	}
	d, err := time.ParseDuration(text)
	if err != nil {
		return 0, errDuration
	}
	return d, nil
}

// sumOfDays adds a number of days to a duration in smaller units, which may be empty.
func sumOfDays(negative bool, days, smaller string) (time.Duration, error) {
	const hoursPerDay = 24
	hours, err := time.ParseDuration(days + "h")
	rest, restErr := time.ParseDuration("0s" + smaller)
	if err != nil || restErr != nil || hours > (math.MaxInt64-rest)/hoursPerDay {
		return 0, errDuration
	}
	sum := hours*hoursPerDay + rest
	if negative {
		sum = -sum
	}
	return sum, nil
}

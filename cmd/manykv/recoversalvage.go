package main

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/manykv/manykv/cmd/internal/recovery"
	"github.com/manykv/manykv/internal/terminal"
)

// salvageAdvice recommends --salvage, or returns "" if that cannot help.
func salvageAdvice(plan *recovery.Plan) string {
	var numbers []string
	for _, s := range plan.Salvageable() {
		numbers = append(numbers, strconv.Itoa(int(s)))
	}
	if len(numbers) == 0 {
		return ""
	}
	return fmt.Sprintf("To keep the undamaged pairs of %s, add --salvage.", shards(numbers))
}

// salvaged describes what the salvaged shards lose, or returns "" if there are none. What their logs
// cost is known only after the cluster is built.
func salvaged(plan *recovery.Plan, built bool) string {
	var text strings.Builder
	line := func(label, format string, args ...any) {
		fmt.Fprintf(&text, "  %-11s %s\n", label, fmt.Sprintf(format, args...))
	}
	for i := range plan.Shards {
		s := plan.Shards[i].Salvaged
		if s == nil {
			continue
		}
		lost := "none"
		if maxLost := s.Unreadable + s.Withheld + s.LeftOut; maxLost > 0 {
			lost = fmt.Sprintf("at most %d", maxLost)
		}
		if s.UncountedBytes > 0 {
			lost = "an unknown number"
		}
		fmt.Fprintf(&text, "SALVAGED shard %d: %s intact, %s LOST.\n", plan.Shards[i].Shard, terminal.Count(int(s.Kept), "stored pair", "stored pairs"), lost)
		if s.Unreadable > 0 {
			line("unreadable:", "up to %d in damaged blocks", s.Unreadable)
		}
		if s.UncountedBytes > 0 {
			line("unreadable:", "whole tables of %d bytes", s.UncountedBytes)
		}
		if s.Withheld > 0 {
			line("withheld:", "%d that may have been overwritten or deleted, or have expired", s.Withheld)
		}
		if s.LeftOut > 0 {
			line("removed:", "up to %d whose later writes depend on lost data", s.LeftOut)
		}
		if !s.Current {
			line("warning:", "writes after entry %d may be missing, and their keys then have older values", plan.Shards[i].Last.Index)
		}
		if len(s.Buckets) > 0 {
			line("buckets:", "%s", strings.Join(firstBuckets(s.Buckets), ", "))
		}
	}
	switch {
	case text.Len() == 0:
	case built:
		text.WriteString("The lost keys are MISSING in the new cluster.\n")
	default:
		text.WriteString(`If a write in the log depends on lost data, as an increment may, its keys are lost too.
These are counted when the new cluster is built.
`)
	}
	return text.String()
}

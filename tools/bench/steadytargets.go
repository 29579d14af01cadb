package main

import (
	"fmt"
	"strings"
)

const (
	medianRatioLabel = "median of writes ÷ quiet"
	removedLabel     = "removed ÷ written"
	readsRatioLabel  = "p99 of reads ÷ quiet"
	loadRatioLabel   = "the load's rate ÷ alone"
	// earlyFailedLabel counts the calls that fail while a row prepares its measurement.
	earlyFailedLabel = "earlier " + failedLabel
)

// steadyTarget is a bound for one figure of manykv.
type steadyTarget struct {
	row, label string
	bound      float64
	atLeast    bool
}

var steadyTargets = []steadyTarget{
	{row: reportsRow, label: medianRatioLabel, bound: 2},
	{row: reportsRow, label: earlyFailedLabel},
	{row: reportsRow, label: failedLabel},
	{row: sessionsRow, label: removedLabel, bound: 0.95, atLeast: true}, // removals come in rounds, so a period may miss some
	{row: massExpiryRow, label: earlyFailedLabel},
	{row: massExpiryRow, label: failedLabel},
	{row: smallNodesRow, label: readsRatioLabel, bound: 5},
	{row: "switch", label: readsRatioLabel, bound: 8},
	{row: fastLoadRow, label: loadRatioLabel, bound: 0.6, atLeast: true},
}

// targetTable returns the measured figures that have a target, as Markdown; "" if there are none.
func targetTable(figures []figure, stores list) string {
	var b strings.Builder
	for _, f := range figures {
		for _, t := range steadyTargets {
			for _, store := range stores {
				if value, measured := f.Values[store]; measured && store != valkey && f.Label == t.row+": "+t.label {
					fmt.Fprintf(&b, "| %s | %s | %s | %s |\n", f.Label, store, number(value), t.verdict(value))
				}
			}
		}
	}
	if b.Len() == 0 {
		return ""
	}
	return "\n| | store | result | target | met |\n|---|---|--:|--:|---|\n" + b.String()
}

// verdict returns the cells with the target and with whether a value meets it.
func (t steadyTarget) verdict(value float64) string {
	relation, met := "at most", value <= t.bound
	if t.atLeast {
		relation, met = "at least", value >= t.bound
	}
	if met {
		return fmt.Sprintf("%s %g | yes", relation, t.bound)
	}
	return fmt.Sprintf("%s %g | **no**", relation, t.bound)
}

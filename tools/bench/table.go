package main

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/manykv/manykv/internal/benchload"
)

// figure is a row of a table with a column for each store.
type figure struct {
	Label  string             `json:"label"`
	Values map[string]float64 `json:"values"` // by store
}

// cells returns the stores' values as Markdown.
func (f figure) cells(stores []string) (text string) {
	for _, store := range stores {
		if value, measured := f.Values[store]; measured {
			text += " " + number(value) + " |"
		} else {
			text += " - |"
		}
	}
	return text
}

func (r *report) setFigure(label, store string, value float64) {
	at := slices.IndexFunc(r.Figures, func(f figure) bool { return f.Label == label })
	if at < 0 {
		at, r.Figures = len(r.Figures), append(r.Figures, figure{label, make(map[string]float64)})
	}
	r.Figures[at].Values[store] = value
}

// addCell prints a result of three nodes and adds it to the report.
func (r *report) addCell(store string, callers, round int, got benchload.Result) {
	progress("%-7s %s, %d callers: %s", store, got.Op, callers, summary(got))
	r.Cells = append(r.Cells, measurement{Store: store, Callers: callers, Round: round, Result: got})
}

func (r *report) addVersion(version string) { r.Versions = appendNew(r.Versions, version) }

// note adds a sentence to the caption.
func (r *report) note(sentence string) { r.Notes = appendNew(r.Notes, sentence) }

func appendNew[T comparable](all []T, one T) []T {
	if slices.Contains(all, one) {
		return all
	}
	return append(all, one)
}

func summary(r benchload.Result) string {
	return fmt.Sprintf("%s keys/s, p50 %.2f ms, p99 %.2f ms", thousands(r.KeysPerSec), r.P50, r.P99)
}

// title returns the name of a store as its makers write it.
func title(store string) string {
	if strings.HasPrefix(store, "manykv") || store == "etcd" {
		return store
	}
	return strings.ToUpper(store[:1]) + store[1:]
}

// caption describes a comparison.
func (r *report) caption() string {
	return fmt.Sprintf("%s%s keys of %d bytes, random values of %d bytes, batches of %d keys. Reads are medians of %d measurements of %g s. "+
		"Unless noted, batches of writes run once for %g s; deletions, and writes to Valkey or Redis, for a third of that.\n%s\n\n",
		r.heading(), thousands(float64(r.KeySpace)), keySize, r.ValueSize, r.Batch, r.Rounds, r.Seconds, r.WriteSeconds, strings.Join(r.Notes, " "))
}

// columns returns a column heading for each store. format has a verb for its title.
func columns(format string, stores []string) (text string) {
	for _, store := range stores {
		text += " " + fmt.Sprintf(format, title(store)) + " |"
	}
	return text
}

// peers returns the stores other than manykv.
func peers(stores []string) []string {
	return slices.DeleteFunc(slices.Clone(stores), func(name string) bool { return name == "manykv" })
}

// oneNodeTable returns the comparison of single nodes as Markdown.
func oneNodeTable(r *report) string {
	names := slices.DeleteFunc(slices.Clone(allStores), func(name string) bool {
		return !slices.ContainsFunc(r.Figures, func(f figure) bool { _, has := f.Values[name]; return has })
	})
	others := peers(names)
	var b strings.Builder
	fmt.Fprintf(&b, "%s| one node, %d callers |%s%s", r.caption(), oneNodeCallers, columns("%s", names), columns("÷ %s", others))
	fmt.Fprintf(&b, "\n|---|%s\n", strings.Repeat("--:|", len(names)+len(others)))
	for _, f := range r.Figures {
		fmt.Fprintf(&b, "| %s |%s", f.Label, f.cells(names))
		for _, name := range others {
			fmt.Fprintf(&b, " %s |", quotient(f.Values["manykv"], f.Values[name]))
		}
		b.WriteByte('\n')
	}
	return b.String()
}

// row is an operation and a number of callers, for which stores are compared.
type row struct {
	op      string
	callers int
}

func (r *report) rows() (rows []row) {
	for _, c := range r.Cells {
		rows = appendNew(rows, row{c.Op, c.Callers})
	}
	slices.SortStableFunc(rows, func(a, b row) int {
		at := func(x row) int { return slices.IndexFunc(r.Cells, func(c measurement) bool { return c.Op == x.op }) }
		return at(a) - at(b)
	})
	return rows
}

func (r *report) stores() (names []string) {
	for _, c := range r.Cells {
		names = appendNew(names, c.Store)
	}
	return names
}

// cell returns the measurement of a store with the median keys per second; false if there is
// none.
func (r *report) cell(store string, at row) (measurement, bool) {
	var all []measurement
	for i := range r.Cells {
		if c := r.Cells[i]; c.Store == store && c.Op == at.op && c.Callers == at.callers {
			all = append(all, c)
		}
	}
	if len(all) == 0 {
		return measurement{}, false
	}
	slices.SortFunc(all, func(a, b measurement) int { return int(a.KeysPerSec - b.KeysPerSec) })
	return all[len(all)/2], true
}

// rowLabels has the labels of the rows that the name of their operation does not explain.
var rowLabels = map[string]string{"half": "half reads, half writes", "set-many": "sustained set-many"}

// table returns the comparison of three nodes as Markdown.
func table(r *report) string {
	var b strings.Builder
	names := r.stores()
	others := peers(names)
	fmt.Fprintf(&b, "%s| | callers |%s%s%s", r.caption(), columns("%s keys/s", names), columns("÷ %s", others), columns("%s p50 / p99 ms", names))
	fmt.Fprintf(&b, "\n|---|--:|%s\n", strings.Repeat("--:|", 2*len(names)+len(others)))
	for _, at := range r.rows() {
		mine, _ := r.cell("manykv", at)
		var speeds, latencies, ratios string
		for _, name := range names {
			c, measured := r.cell(name, at)
			if measured {
				speeds += fmt.Sprintf(" %s |", number(c.KeysPerSec))
				latencies += fmt.Sprintf(" %s / %s |", rounded(c.P50, ratioDigits), rounded(c.P99, ratioDigits))
			} else {
				speeds, latencies = speeds+" - |", latencies+" - |"
			}
			if name != "manykv" {
				ratios += fmt.Sprintf(" %s |", quotient(mine.KeysPerSec, c.KeysPerSec))
			}
		}
		fmt.Fprintf(&b, "| %s | %d |%s%s%s\n", cmp.Or(rowLabels[at.op], at.op), at.callers, speeds, ratios, latencies)
		if at.op == "set-many" && at.callers == r.WrittenBy {
			fmt.Fprintf(&b, "| its worst %d s ÷ its mean | %d |", windowSeconds, at.callers)
			for _, name := range names {
				c, _ := r.cell(name, at)
				fmt.Fprintf(&b, " %s |", quotient(worstWindow(r.Written[name]), c.KeysPerSec))
			}
			fmt.Fprintln(&b, strings.Repeat(" |", len(others)+len(names)))
		}
	}
	return b.String()
}

// heading describes what was measured, on which machine and how.
func (r *report) heading() string {
	return fmt.Sprintf("%s. On %s, %s, everything on one machine; `%s`.\n",
		strings.Join(r.Versions, ", "), r.Machine, r.Disk, r.Command)
}

func median(all []float64) float64 {
	sorted := slices.Sorted(slices.Values(all))
	return (sorted[(len(all)-1)/2] + sorted[len(all)/2]) / 2
}

// ratioOf returns the median of the rounds' ratios.
func ratioOf(mine, theirs []float64) string {
	ratios := make([]float64, len(mine))
	for i := range mine {
		ratios[i] = mine[i] / theirs[i]
	}
	return "**" + rounded(median(ratios), ratioDigits) + "**"
}

// quotient formats the ratio of two results, of which 0 means not measured.
func quotient(mine, theirs float64) string {
	if mine == 0 || theirs == 0 {
		return "-"
	}
	return "**" + rounded(mine/theirs, ratioDigits) + "**"
}

// ratioRow returns a row of a table that compares manykv's result with a peer's.
func ratioRow(label string, mine float64, peer string, theirs float64) string {
	return fmt.Sprintf("| %s | %s | %s | %s | %s |\n", label, number(mine), peer, number(theirs), quotient(mine, theirs))
}

// Significant digits in tables. More would only show the noise between runs.
const numberDigits, ratioDigits = 3, 2

// number formats a result.
func number(v float64) string { return rounded(v, numberDigits) }

// rounded formats a number with some significant digits: with two, 0.996 is 1.0 and 15,491 is 15,000.
func rounded(v float64, digits int) string {
	if v <= 0 {
		return thousands(v)
	}
	v, _ = strconv.ParseFloat(strconv.FormatFloat(v, 'g', digits, 64), 64) // what FormatFloat writes is valid
	decimals := digits - 1 - int(math.Floor(math.Log10(v)))
	if decimals <= 0 {
		return thousands(v)
	}
	return strconv.FormatFloat(v, 'f', decimals, 64)
}

// thousands formats 1234567 as 1,234,567.
func thousands(v float64) string {
	text := fmt.Sprintf("%.0f", v)
	for at := len(text) - 3; at > 0; at -= 3 {
		text = text[:at] + "," + text[at:]
	}
	return text
}

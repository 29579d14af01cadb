package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/manykv/manykv/internal/benchload"
)

// figure is a row of the table of single nodes.
type figure struct {
	Label  string             `json:"label"`
	Values map[string]float64 `json:"values"` // by store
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

func appendNew(all []string, one string) []string {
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
	if store == "manykv" || store == "etcd" {
		return store
	}
	return strings.ToUpper(store[:1]) + store[1:]
}

// caption describes a comparison.
func (r *report) caption() string {
	return fmt.Sprintf("%s%s keys of %d bytes, random values of %d bytes, batches of %d keys. Reads are medians of %d measurements of %g s. "+
		"Batches of writes run once for %g s; deletions, and all writes to Valkey or Redis, for a third of that.\n%s\n\n",
		r.heading(), thousands(float64(r.KeySpace)), keySize, r.ValueSize, r.Batch, r.Rounds, r.Seconds, r.WriteSeconds, strings.Join(r.Notes, " "))
}

// oneNodeTable returns the comparison of single nodes as Markdown.
func oneNodeTable(r *report) string {
	names := slices.DeleteFunc(slices.Clone(allStores), func(name string) bool {
		return !slices.ContainsFunc(r.Figures, func(f figure) bool { _, has := f.Values[name]; return has })
	})
	others := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return name == "manykv" })
	var b strings.Builder
	fmt.Fprintf(&b, "%s| one node, %d callers |", r.caption(), oneNodeCallers)
	for _, name := range names {
		fmt.Fprintf(&b, " %s |", title(name))
	}
	for _, name := range others {
		fmt.Fprintf(&b, " ÷ %s |", title(name))
	}
	fmt.Fprintf(&b, "\n|---|%s\n", strings.Repeat("--:|", len(names)+len(others)))
	for _, f := range r.Figures {
		fmt.Fprintf(&b, "| %s |", f.Label)
		for _, name := range names {
			if value, measured := f.Values[name]; measured {
				fmt.Fprintf(&b, " %s |", number(value))
			} else {
				b.WriteString(" - |")
			}
		}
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

func (r *report) rows() []row {
	var rows []row
	for i := range r.Cells {
		if one := (row{r.Cells[i].Op, r.Cells[i].Callers}); !slices.Contains(rows, one) {
			rows = append(rows, one)
		}
	}
	slices.SortStableFunc(rows, func(a, b row) int {
		at := func(x row) int { return slices.IndexFunc(r.Cells, func(c measurement) bool { return c.Op == x.op }) }
		return at(a) - at(b)
	})
	return rows
}

func (r *report) stores() []string {
	var names []string
	for i := range r.Cells {
		if name := r.Cells[i].Store; !slices.Contains(names, name) {
			names = append(names, name)
		}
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

// table returns the comparison of three nodes as Markdown.
func table(r *report) string {
	var b strings.Builder
	names := r.stores()
	b.WriteString(r.caption())
	fmt.Fprint(&b, "| | callers |")
	for _, name := range names {
		fmt.Fprintf(&b, " %s keys/s |", title(name))
	}
	for _, name := range names {
		fmt.Fprintf(&b, " %s p50 / p99 ms |", title(name))
	}
	others := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return name == "manykv" })
	for _, name := range others {
		fmt.Fprintf(&b, " ÷ %s |", title(name))
	}
	fmt.Fprintf(&b, "\n|---|--:|%s\n", strings.Repeat("--:|", 2*len(names)+len(others)))
	for _, at := range r.rows() {
		fmt.Fprintf(&b, "| %s | %d |", at.op, at.callers)
		for _, name := range names {
			if c, measured := r.cell(name, at); measured {
				fmt.Fprintf(&b, " %s |", thousands(c.KeysPerSec))
			} else {
				b.WriteString(" - |")
			}
		}
		for _, name := range names {
			if c, measured := r.cell(name, at); measured {
				fmt.Fprintf(&b, " %.2f / %.2f |", c.P50, c.P99)
			} else {
				b.WriteString(" - |")
			}
		}
		for _, name := range others {
			fmt.Fprintf(&b, " %s |", r.ratio(at, name))
		}
		b.WriteByte('\n')
	}
	return b.String()
}

// heading describes what was measured, on which machine and how.
func (r *report) heading() string {
	return fmt.Sprintf("%s. On %s, %s, everything on one machine; `%s`.\n",
		strings.Join(r.Versions, ", "), r.Machine, r.Disk, r.Command)
}

// ratio returns the ratio of manykv's keys per second to those of another store.
func (r *report) ratio(at row, other string) string {
	mine, _ := r.cell("manykv", at)
	theirs, _ := r.cell(other, at)
	return quotient(mine.KeysPerSec, theirs.KeysPerSec)
}

// quotient formats the ratio of two results, of which 0 means not measured.
func quotient(mine, theirs float64) string {
	if mine == 0 || theirs == 0 {
		return "-"
	}
	return fmt.Sprintf("**%.2f**", mine/theirs)
}

// number formats small numbers with two decimals, and large ones with none.
func number(v float64) string {
	if v < 100 {
		return fmt.Sprintf("%.2f", v)
	}
	return thousands(v)
}

// thousands formats 1234567 as 1,234,567.
func thousands(v float64) string {
	text := fmt.Sprintf("%.0f", v)
	for at := len(text) - 3; at > 0; at -= 3 {
		text = text[:at] + "," + text[at:]
	}
	return text
}

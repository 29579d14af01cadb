package terminal

import (
	"cmp"
	"fmt"
	"strings"
	"unicode/utf8"
)

// usualWidth is the usual width of a terminal, and so of logs.
const usualWidth = 80

// fitted formats rows as a table of at most width characters. Columns that do not fit get
// their own lines: the first column above its row, others below. If width is 0, for
// programs, each row is one line.
func fitted(rows [][]string, width int) string {
	gap, apart := 2, make(map[int]bool)
	for {
		total, widest, most := -gap, 0, 0
		for column, w := range widths(rows) {
			if apart[column] {
				continue
			}
			total += w + gap
			if w >= most {
				widest, most = column, w
			}
		}
		if apart[0] {
			total += len(indent)
		}
		limit := cmp.Or(width, usualWidth)
		switch {
		case total <= limit || len(apart) == len(rows[0])-1:
		case gap == 2 && (width > 0 || total-len(rows[0])+1 <= limit):
			gap = 1
			continue
		case width > 0:
			apart[widest] = true
			continue
		}
		break
	}
	before := ""
	if apart[0] {
		before = indent
	}
	left := func(w int, cell string) string { return fmt.Sprintf("%-*s", w+gap, cell) }
	var out strings.Builder
	for i, line := range strings.SplitAfter(inColumns(rows, before, func(column int) bool { return !apart[column] }, left), "\n") {
		if i == len(rows) {
			break
		}
		if apart[0] {
			out.WriteString(rows[i][0] + "\n")
		}
		out.WriteString(line)
		for column, cell := range rows[i] {
			if column > 0 && apart[column] && cell != "" {
				out.WriteString(wrapped(cell, width))
			}
		}
	}
	return out.String()
}

const indent = "  "

// inColumns aligns the columns selected by shown, padding cells with pad.
func inColumns(rows [][]string, before string, shown func(column int) bool, pad func(width int, cell string) string) string {
	all := widths(rows)
	var out strings.Builder
	for _, row := range rows {
		line := before
		for column, cell := range row {
			if shown(column) {
				line += pad(all[column], cell)
			}
		}
		out.WriteString(strings.TrimRight(line, " ") + "\n")
	}
	return out.String()
}

// widths returns the widths of the columns.
func widths(rows [][]string) []int {
	all := make([]int, len(rows[0]))
	for _, row := range rows {
		for column, cell := range row {
			all[column] = max(all[column], utf8.RuneCountInString(cell))
		}
	}
	return all
}

// wrapped breaks a text between words into indented lines.
func wrapped(text string, width int) string {
	var out strings.Builder
	line := indent
	for _, word := range strings.Fields(text) {
		if line != indent && utf8.RuneCountInString(line)+1+utf8.RuneCountInString(word) > width-len(indent) {
			out.WriteString(indent + line + "\n")
			line = indent
		}
		if line != indent {
			line += " "
		}
		line += word
	}
	return out.String() + indent + line + "\n"
}

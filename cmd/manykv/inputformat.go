package main

import (
	"errors"
	"strings"

	"github.com/spf13/pflag"

	"github.com/manykv/manykv/internal/exitcode"
	"github.com/manykv/manykv/internal/records"
)

// formatFlag adds the flag --format of commands that read pairs or keys.
func formatFlag(f *pflag.FlagSet, to *records.Format) {
	f.Func("format", "`format` of the input (default: detected)", parseTo(to, records.ParseFormat))
}

func formatNames() (names []string) {
	for _, f := range records.Formats() {
		names = append(names, string(f))
	}
	return names
}

func signNames() string {
	var names []string
	for _, sign := range records.Signs() {
		names = append(names, string(sign))
	}
	return strings.Join(names, ", ")
}

// pairsFlags are the flags of commands that read pairs.
type pairsFlags struct {
	records.Options
	noExpiry bool
}

const pairsFlagNames = "--format, --key-column, --value-column, --quotes, --no-expiry and --references"

func (p *pairsFlags) add(t *cli, f *pflag.FlagSet) {
	p.Warn = t.warn
	formatFlag(f, &p.Format)
	f.Func("key-column", "`name` of the column or JSON field that holds the keys (default: key)", parseTo(&p.KeyColumn, parseColumn))
	f.Func("value-column", "`name` of the column or JSON field that holds the values (default: value; with --key-column, a JSON object of all other columns)", parseTo(&p.ValueColumn, parseColumn))
	f.Func("quotes", "`how` to read quotation marks in a table: as in \"csv\", or as \"literal\" text "+
		"(default: csv, but ambiguous rows are refused)", parseTo(&p.Quotes, records.ParseQuotes))
	f.Func("accept", "`signs` of missing or misread input to accept, with commas between them: "+signNames(), func(list string) error {
		signs, err := records.ParseSigns(list)
		p.Accept = append(p.Accept, signs...) // each error names one sign, so users repeat the flag
		return err
	})
	f.BoolVar(&p.noExpiry, "no-expiry", false, "ignore the expiry times in the input")
	f.Func("references", "`how` to read ${NAME} in .env and .properties files: \"keep\" it as written, or \"expand\" it to the value of NAME on an earlier line (default: refuse it)",
		parseTo(&p.References, records.ParseReferences))
}

// warn prints a warning about the input.
func (t *cli) warn(text string) { t.Err.Printf("warning: %s\n", text) }

// parseColumn rejects an empty name, as from an unset shell variable, because it would mean the default.
func parseColumn(name string) (string, error) {
	if strings.TrimSpace(name) == "" {
		return "", errors.New("want the name of a column")
	}
	return name, nil
}

func (p *pairsFlags) given() bool {
	return p.Format != "" || p.KeyColumn != "" || p.ValueColumn != "" || p.Quotes != "" || p.References != "" || p.noExpiry
}

// check returns an error if the flags contradict each other. Call it before using the options.
func (p *pairsFlags) check() error {
	p.IgnoreExpiry = p.IgnoreExpiry || p.noExpiry
	if err := p.Check(); err != nil {
		return exitcode.Usagef("--key-column and --value-column: %w", err)
	}
	return nil
}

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

const pairsFlagNames = "--format, --key-column and the other flags that describe the input"

func (p *pairsFlags) add(t *cli, f *pflag.FlagSet) {
	p.Warn = t.warn
	formatFlag(f, &p.Format)
	f.Func("key-column", "`name` of the column or JSON field that holds the keys; '#1' is a first column without a name (default: key)", parseTo(&p.KeyColumn, parseColumn))
	f.Func("value-column", "`name` of the column or JSON field that holds the values (default: value; with --key-column, a JSON object of all other columns)", parseTo(&p.ValueColumn, parseColumn))
	f.Func("columns", "`names` of the columns of a table without a header, with commas between them", parseTo(&p.Columns, parseColumns))
	f.BoolVar(&p.RowNames, "row-names", false, "the table's header has no cell for the first column, as R writes it")
	f.Func("separator", "`character` between the cells of a table (default: a comma, a semicolon or a tab)", parseTo(&p.Separator, records.ParseSeparator))
	f.Func("quotes", "`how` a table quotes its cells: as in \"csv\", not at all (\"literal\"), or with \"backslash\" escapes like PostgreSQL "+
		"(default: csv, but ambiguous rows are refused)", parseTo(&p.Quotes, records.ParseQuotes))
	f.Func("encoding", "`name` of the text's encoding, such as windows-1252 (default: UTF-8)", parseTo(&p.Encoding, records.ParseEncoding))
	f.Func("accept", "`signs` of missing or misread input to accept, with commas between them: "+signNames(), func(list string) error {
		signs, err := records.ParseSigns(list)
		p.Accept = append(p.Accept, signs...) // each error names one sign, so users repeat the flag
		return err
	})
	f.Func("expiry-as", "`meaning` of a number in an expiry column: a \"date\" in seconds since 1970, or a \"duration\" in seconds (default: by the column's name)",
		parseTo(&p.ExpiryAs, records.ParseExpiryAs))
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

func parseColumns(list string) ([]string, error) {
	names := strings.Split(list, ",")
	for _, name := range names {
		if _, err := parseColumn(name); err != nil {
			return nil, err
		}
	}
	return names, nil
}

func (p *pairsFlags) given() bool {
	table := p.Columns != nil || p.RowNames || p.Separator != 0 || p.Quotes != ""
	expiry := p.ExpiryAs != "" || p.noExpiry
	return table || expiry || p.Format != "" || p.KeyColumn != "" || p.ValueColumn != "" || p.References != "" || p.Encoding != nil
}

// check returns an error if the flags contradict each other. Call it before using the options.
func (p *pairsFlags) check() error {
	p.IgnoreExpiry = p.IgnoreExpiry || p.noExpiry
	if err := p.Check(); err != nil {
		return exitcode.Usage(err)
	}
	return nil
}

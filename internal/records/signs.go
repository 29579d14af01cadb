package records

import (
	"fmt"
	"slices"
	"strings"
)

// Sign is a sign of missing or misread input. It is an error unless Options.Accept has it.
type Sign string

// The signs; see docs/formats.md.
const (
	Truncated    Sign = "truncated"     // the input seems to end early
	RepeatedKeys Sign = "repeated-keys" // a chosen key column has a key twice; the caller of Pairs checks this
	Totals       Sign = "totals"        // a row seems to sum up the others
	Skipped      Sign = "skipped"       // a row, column, file or key would be left out
	Lossy        Sign = "lossy"         // a value would lose its metadata or its meaning
	MixedSchemas Sign = "mixed-schemas" // the parts of a table differ in their columns
	ParquetFiles Sign = "parquet-files" // the parts of a table would become values
)

// Signs returns all signs.
func Signs() []Sign {
	return []Sign{Truncated, RepeatedKeys, Totals, Skipped, Lossy, MixedSchemas, ParquetFiles}
}

// ParseSigns parses a list of signs with commas between them.
func ParseSigns(list string) (signs []Sign, err error) {
	for name := range strings.SplitSeq(list, ",") {
		sign := Sign(strings.ToLower(strings.TrimSpace(name)))
		if !slices.Contains(Signs(), sign) {
			return nil, fmt.Errorf("unknown sign %q, want any of %v, with commas between them", name, Signs())
		}
		signs = append(signs, sign)
	}
	return signs, nil
}

// Accepts reports whether the caller has accepted a sign.
func (o *Options) Accepts(sign Sign) bool { return slices.Contains(o.Accept, sign) }

// Refuse returns the error for a sign, which names the flag that accepts it, or nil if the sign is accepted.
func (o *Options) Refuse(sign Sign, format string, args ...any) error {
	switch {
	case o.Accepts(sign):
		return nil
	case o.NoFlags || o.keysOnly:
		return fmt.Errorf(format, args...)
	}
	return fmt.Errorf("%s; to import it anyway, use --accept %s", fmt.Sprintf(format, args...), sign)
}

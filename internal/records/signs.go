package records

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// Sign is a sign of missing or misread input. It is an error unless Options.Accept has it.
type Sign string

// The signs; see docs/formats.md.
const (
	Truncated    Sign = "truncated"     // the input or a row seems to end early
	RepeatedKeys Sign = "repeated-keys" // a table or a chosen field has a key twice; the caller of Pairs checks this
	Totals       Sign = "totals"        // a row seems to sum up the others
	SuspectCells Sign = "suspect-cells" // a cell looks like a mistake
	Skipped      Sign = "skipped"       // a row, column, file or key would be left out
	Lossy        Sign = "lossy"         // a value would lose its metadata or its meaning
	MixedSchemas Sign = "mixed-schemas" // the parts of a table differ in their columns
	ParquetFiles Sign = "parquet-files" // the parts of a table would become values
)

// Signs returns all signs.
func Signs() []Sign {
	return []Sign{Truncated, RepeatedKeys, Totals, SuspectCells, Skipped, Lossy, MixedSchemas, ParquetFiles}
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
	if o.Accepts(sign) {
		return nil
	}
	return o.advise(fmt.Errorf(format, args...), "to import it anyway, use --accept %s", sign)
}

// advise adds the flags that overcome an error, unless the caller has no such flags.
func (o *Options) advise(err error, format string, args ...any) error {
	if o.NoFlags || o.keysOnly {
		return err
	}
	return fmt.Errorf("%w; %s", err, fmt.Sprintf(format, args...))
}

// omission is the error for a record that cannot become a pair, if the caller has agreed to do without it.
type omission struct{ error }

// skip returns the error for a record that cannot become a pair: an omission, or one that names the flag.
func (o *Options) skip(format string, args ...any) error {
	err := fmt.Errorf(format, args...)
	if o.Accepts(Skipped) {
		return omission{err}
	}
	return o.advise(err, "to leave it out, use --accept %s", Skipped)
}

// maxOmissionWarnings limits how many omitted records get a warning of their own.
const maxOmissionWarnings = 10

// omit turns an omission into a warning. It returns other errors unchanged.
func (o *Options) omit(err error) error {
	if _, ok := errors.AsType[omission](err); !ok {
		return err
	}

	o.omitted++
	if o.omitted <= maxOmissionWarnings {
		o.warnf("left out: %v", err)
	}
	return nil
}

// warnOfOmitted gives the number of omitted records, if the earlier warnings do not show it.
func (o *Options) warnOfOmitted() {
	if o.omitted > maxOmissionWarnings {
		o.warnf("left out %d records in all", o.omitted)
	}
}

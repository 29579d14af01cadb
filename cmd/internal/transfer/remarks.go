package transfer

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// Figures are the statistics of a transfer.
type Figures interface {
	fmt.Stringer
	// Remarks lists, in lines for the user, what was omitted or differs; "" if there is nothing to
	// report.
	Remarks() string
	// Failure returns an error that says how the transfer is incomplete, or nil.
	Failure() error
}

// OnlyLinks is the error for a directory that has links or devices but no files.
type OnlyLinks struct{ error }

// Incomplete is the Failure of an import that has skipped files or keys, and has stored all the others.
type Incomplete struct{ error }

// ErrNoInput is the Failure of an import from an empty source.
var ErrNoInput = errors.New("the source has no pairs")

// ErrNothingToCompare is the Failure of a comparison with an empty source.
var ErrNothingToCompare = errors.New("nothing to compare")

// maxNamed limits how many skipped or differing files are listed.
const maxNamed = 10

// Remarks has the number of remarks and the first few of them.
type Remarks struct {
	Count int      `json:"count"`
	First []Remark `json:"first,omitempty"`
}

// Remark is a remark about a file or, if there is none, about a key.
type Remark struct {
	File string `json:"file,omitempty"`
	Key  string `json:"key,omitempty"`
	Why  string `json:"why"`

	followable bool // a link that --follow would include
}

func (r *Remarks) add(file, why string) { r.addRemark(Remark{File: file, Why: why}) }

func (r *Remarks) addRemark(m Remark) {
	r.Count++
	if len(r.First) < maxNamed {
		r.First = append(r.First, m)
	}
}

func (r *Remarks) clone() Remarks { return Remarks{r.Count, slices.Clone(r.First)} }

// list returns a title followed by the first remarks, or "" if there are none.
func (r *Remarks) list(one, many string) string {
	if r.Count == 0 {
		return ""
	}
	var text strings.Builder
	fmt.Fprintf(&text, "%s:\n", count(r.Count, one, many))
	for _, m := range r.First {
		name := m.File
		if name == "" {
			name = fmt.Sprintf("%q", m.Key)
		}
		fmt.Fprintf(&text, "  %s: %s\n", name, m.Why)
	}
	if more := r.Count - len(r.First); more > 0 {
		fmt.Fprintf(&text, "  and %d more\n", more)
	}
	return text.String()
}

// failure returns an error with the number of remarks, or nil if there are none.
func (r *Remarks) failure(one, many string) error {
	if r.Count == 0 {
		return nil
	}
	return errors.New(count(r.Count, one, many))
}

// Remarks lists what was omitted.
func (f *FileFigures) Remarks() string {
	return f.Skipped.list("file skipped", "files skipped") + f.LeftOut.list("link or device left out", "links and devices left out")
}

// Failure reports whether anything was omitted, or there were no files.
func (f *FileFigures) Failure() error {
	switch none := f.Files+f.Earlier == 0; {
	case f.Skipped.Count > 0:
		return Incomplete{f.Skipped.failure("file was skipped", "files were skipped")}
	case f.LeftOut.Count > 0 && none:
		return OnlyLinks{fmt.Errorf("only %s", count(f.LeftOut.Count, "link or device", "links and devices"))}
	case f.LeftOut.Count > 0:
		return Incomplete{f.LeftOut.failure("link or device was left out", "links and devices were left out")}
	case none:
		return ErrNoInput
	}
	return nil
}

// Remarks lists what differs or was omitted.
func (c *Comparison) Remarks() string {
	return c.Differing.list("file differs", "files differ") + c.FileFigures.Remarks()
}

// Failure reports whether files differ, were skipped, or are missing.
func (c *Comparison) Failure() error {
	if err := c.Differing.failure("file differs", "files differ"); err != nil {
		return err
	}
	if err := c.FileFigures.Failure(); !errors.Is(err, ErrNoInput) {
		return err
	}
	return ErrNothingToCompare
}

// Remarks lists the keys that could not be files.
func (e *ExportedFiles) Remarks() string { return e.Skipped.list("key skipped", "keys skipped") }

// Failure reports whether keys were skipped.
func (e *ExportedFiles) Failure() error {
	return e.Skipped.failure("key was skipped", "keys were skipped")
}

// Remarks reports whether there were no pairs.
func (f *PairFigures) Remarks() string {
	if f.Keys+f.Earlier+f.Expired == 0 {
		return "no pairs found\n"
	}
	return ""
}

// Failure returns nil: a transfer of pairs is complete, or ends with an error.
func (f *PairFigures) Failure() error { return nil }

// ImportedFile is the result of importing a file of pairs.
type ImportedFile struct {
	PairFigures
	// Unterminated names the last line if it lacks its line break, so that its value may have been cut short.
	Unterminated string `json:"-"`
}

// Remarks returns "": such an import omits nothing.
func (f *ImportedFile) Remarks() string { return "" }

// Failure reports whether the file had no pairs.
func (f *ImportedFile) Failure() error { return noInput(&f.PairFigures) }

func noInput(f *PairFigures) error {
	if f.Keys+f.Earlier+f.Expired == 0 {
		return ErrNoInput
	}
	return nil
}

// Remarks lists the keys whose values differ.
func (c *PairComparison) Remarks() string {
	return c.Differing.list("key differs", "keys differ") + c.PairFigures.Remarks()
}

// Failure says whether keys differ, or none were compared.
func (c *PairComparison) Failure() error {
	if c.Keys == 0 {
		return ErrNothingToCompare
	}
	return c.Differing.failure("key differs", "keys differ")
}

// Remarks lists the keys that were skipped.
func (f *RedisFigures) Remarks() string { return f.Skipped.list("key skipped", "keys skipped") }

// Failure reports whether keys were skipped, or there were none.
func (f *RedisFigures) Failure() error {
	if err := f.Skipped.failure("key was skipped", "keys were skipped"); err != nil {
		return Incomplete{err}
	}
	return noInput(&f.PairFigures)
}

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
	text := f.Skipped.list("file skipped", "files skipped") + f.LeftOut.list("link or device left out", "links and devices left out")
	if text == "" && f.Files+f.Earlier == 0 {
		return "no files found\n"
	}
	return text
}

// Failure reports whether files were skipped, or everything was omitted, or anything from a source that must be complete.
func (f *FileFigures) Failure() error {
	if f.Skipped.Count == 0 && f.Files+f.Earlier == 0 && f.LeftOut.Count > 0 {
		return OnlyLinks{fmt.Errorf("only %s", count(f.LeftOut.Count, "link or device", "links and devices"))}
	}
	if f.Skipped.Count == 0 && f.complete {
		return f.LeftOut.failure("link or device was left out", "links and devices were left out")
	}
	return f.Skipped.failure("file was skipped", "files were skipped")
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
	if err := c.FileFigures.Failure(); err != nil || c.Files > 0 {
		return err
	}
	return ErrNothingToCompare
}

// Remarks lists the keys that could not be files, and counts the pairs that lost their expiry.
func (e *ExportedFiles) Remarks() string {
	text := e.Skipped.list("key skipped", "keys skipped")
	if e.Expiring > 0 {
		text += count(e.Expiring, "pair expires", "pairs expire") + ": directories cannot store the expiry; an export to a file of pairs can\n"
	}
	return text
}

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
func (f *RedisFigures) Remarks() string {
	return f.Skipped.list("key skipped", "keys skipped") + f.PairFigures.Remarks()
}

// Failure reports whether keys were skipped.
func (f *RedisFigures) Failure() error {
	return f.Skipped.failure("key was skipped", "keys were skipped")
}

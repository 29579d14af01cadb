package transfer

import (
	"fmt"
	"strings"
	"time"
)

// FileFigures are the statistics of a transfer of files.
type FileFigures struct {
	Files      int64   `json:"files"`
	Bytes      int64   `json:"bytes"`
	Seconds    float64 `json:"seconds"`
	KeysPerSec float64 `json:"keys_per_second"`
	MBPerSec   float64 `json:"mb_per_second"`
	Earlier    int64   `json:"earlier,omitempty"`  // files imported before the import was resumed
	Skipped    Remarks `json:"skipped"`            // files that are unreadable or exceed the limits
	LeftOut    Remarks `json:"left_out"`           // links, devices and other files that are not regular
	Expiring   int64   `json:"expiring,omitempty"` // exported files of pairs with an expiry, which files cannot store
}

func (f *FileFigures) String() string {
	return fmt.Sprintf("%s, %.1f MB in %.2f s: %.0f keys/s, %.1f MB/s",
		count(f.Files, "file", "files"), megabytes(f.Bytes), f.Seconds, f.KeysPerSec, f.MBPerSec)
}

// PairFigures are the statistics of a transfer of pairs.
type PairFigures struct {
	Keys       int64   `json:"keys"`  // number of pairs: a key that occurs twice counts twice
	Bytes      int64   `json:"bytes"` // size of keys and values
	Seconds    float64 `json:"seconds"`
	KeysPerSec float64 `json:"keys_per_second"`
	MBPerSec   float64 `json:"mb_per_second"`
	Earlier    int64   `json:"earlier,omitempty"` // keys imported before the import was resumed
	Expired    int64   `json:"expired,omitempty"` // pairs omitted because they had expired
	// Metadata is the number of pairs in the file whose metadata was omitted.
	Metadata int64 `json:"metadata_left_out,omitempty"`
	// Repeated is the number of pairs in the file whose key had occurred before, as far as it is known, and
	// RepeatedKeys has the first such keys.
	Repeated     int64    `json:"repeated,omitempty"`
	RepeatedKeys []string `json:"repeated_keys,omitempty"`
}

func newPairFigures(keys, bytes int64, took time.Duration) *PairFigures {
	return &PairFigures{
		Keys: keys, Bytes: bytes, Seconds: took.Seconds(),
		KeysPerSec: perSecond(float64(keys), took), MBPerSec: perSecond(megabytes(bytes), took),
	}
}

func (f *PairFigures) String() string {
	text := fmt.Sprintf("%s, %.1f MB in %.2f s: %.0f pairs/s, %.1f MB/s",
		count(f.Keys, "pair", "pairs"), megabytes(f.Bytes), f.Seconds, f.KeysPerSec, f.MBPerSec)
	if f.Expired > 0 {
		text += fmt.Sprintf("; %s had expired", count(f.Expired, "other", "others"))
	}
	if f.Metadata > 0 {
		text += fmt.Sprintf("; the metadata of %s was left out", count(f.Metadata, "pair", "pairs"))
	}
	if f.Repeated > 0 {
		text += fmt.Sprintf("; %s replaced an earlier one with the same key: %s", count(f.Repeated, "pair", "pairs"), quoted(f.RepeatedKeys))
	}
	return text
}

// quoted formats keys, of which there may be more.
func quoted(keys []string) string {
	text := ""
	for _, key := range keys {
		text += fmt.Sprintf("%q, ", key)
	}
	if len(keys) == maxRepeated {
		return text + "…"
	}
	return strings.TrimSuffix(text, ", ")
}

func megabytes(bytes int64) float64 { return float64(bytes) / 1e6 }

// perSecond returns a rate, or 0 if the duration is 0.
func perSecond(n float64, d time.Duration) float64 {
	if d <= 0 {
		return 0
	}
	return n / d.Seconds()
}

// count formats a number with its noun.
func count[N int | int64](n N, one, many string) string {
	if n == 1 {
		many = one
	}
	return fmt.Sprintf("%d %s", n, many)
}

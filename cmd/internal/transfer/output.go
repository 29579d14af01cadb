package transfer

import (
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"

	"github.com/manykv/manykv/internal/records"
	"github.com/manykv/manykv/internal/records/parquet"
	"github.com/manykv/manykv/kv"
)

// Output is the format of an export. The zero value is uncompressed NDJSON.
type Output struct {
	format      string // a value of outputFormats
	compression string // an extension, or ""

	// NoExpiry makes ExportDir write pairs that expire, although files cannot store their expiry.
	NoExpiry bool
}

// The formats of exports.
const (
	asNDJSON  = ""
	asCSV     = "csv"
	asTSV     = "tsv"
	asParquet = "parquet"
)

// OutputFormats lists the names that OutputFor accepts as a format.
const OutputFormats = "ndjson, csv, tsv or parquet"

// outputFormats maps names and extensions to formats.
var outputFormats = map[string]string{"ndjson": asNDJSON, "jsonl": asNDJSON, "csv": asCSV, "tsv": asTSV, "parquet": asParquet, "parq": asParquet, "pq": asParquet}

// foreign are the extensions of well-known formats that an export cannot write.
var foreign = strings.Fields("xlsx xls ods zip tar tgz 7z rar bz2 xz lz4 rdb sqlite sqlite3 duckdb avro orc arrow feather xml yaml yml toml")

// OutputFor returns the output that a file's name asks for. A format other than "" overrides the name, except for its
// compression.
func OutputFor(name, format string) (o Output, err error) {
	name = strings.ToLower(name)
	if ext := filepath.Ext(name); ext == ".gz" || ext == ".zst" {
		o.compression, name = ext, strings.TrimSuffix(name, ext)
	}
	ext := strings.TrimPrefix(filepath.Ext(name), ".")
	var known bool
	switch {
	case format != "":
		o.format, known = outputFormats[strings.ToLower(format)]
		if !known {
			return o, fmt.Errorf("cannot write the format %q, want %s", format, OutputFormats)
		}
	case slices.Contains(foreign, ext):
		return o, fmt.Errorf("cannot write a .%s file: want a name that ends with .%s, perhaps followed by .gz or .zst, or --format", ext,
			strings.NewReplacer(", ", ", .", " or ", " or .").Replace(OutputFormats))
	default:
		o.format = outputFormats[ext]
	}
	if o.IsParquet() && o.compression != "" {
		return o, fmt.Errorf("a Parquet file is already compressed: remove %s from its name", o.compression)
	}
	return o, nil
}

// IsParquet reports whether the format is Parquet.
func (o Output) IsParquet() bool { return o.format == asParquet }

// Resumable reports whether ExportFile keeps a partial file and can continue it.
func (o Output) Resumable() bool { return o == Output{} }

// Streams reports whether the output of a failed Export is usable, so that another one can continue at its cursor.
func (o Output) Streams() bool { return !o.IsParquet() && o.compression == "" }

// encoder writes pairs in a format.
type encoder struct {
	write func(key string, item *kv.Item, expiry time.Time) error
	flush func() error // after each page
	end   func() error // after the last flush
}

func nothing() error { return nil }

// encoder returns the encoder that writes to w. A table has a header unless it continues another export.
func (o Output) encoder(w io.Writer, continues bool) (e encoder, err error) {
	e.flush, e.end = nothing, nothing
	switch o.compression {
	case ".gz":
		z := gzip.NewWriter(w)
		w, e.end = z, z.Close
	case ".zst":
		z, err := zstd.NewWriter(w, zstd.WithEncoderConcurrency(1), zstd.WithZeroFrames(true)) // no goroutines, so a failure needs no Close
		if err != nil {
			return e, err
		}
		w, e.end = z, z.Close
	}
	switch o.format {
	case asParquet:
		rows := parquet.NewWriter(w)
		e.write, e.end = rows.Write, rows.Close
	case asCSV, asTSV:
		rows := records.NewCSVWriter(w, map[string]string{asCSV: ",", asTSV: "\t"}[o.format], !continues)
		e.write, e.flush = rows.Write, rows.Flush
	default:
		lines := records.NewJSONWriter(w)
		e.write, e.flush = lines.Write, lines.Flush
	}
	return e, nil
}

var errNotResumable = errors.New("only an export to uncompressed NDJSON can be resumed")

package records

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"iter"
	"slices"
	"strings"
	"time"

	"golang.org/x/text/encoding/charmap"

	"github.com/manykv/manykv/kv"
)

// Record is a pair and its position in the input.
type Record struct {
	kv.Pair
	Type   kv.Type   // type of the value
	Expiry time.Time // the zero time means never
	Line   int       // the line on which it begins, or its row in Parquet, from 1
	Part   string    // in a directory of Parquet files, the file that Line refers to
	Format Format    // format of the input
	// Relative reports whether a JSON object gave Expiry as a TTL, which counts from the time of reading.
	Relative bool
	// Metadata reports whether the input has metadata for the pair, which is omitted.
	Metadata bool
	// Unterminated is set if the input ends in the pair's line, without a line break, so its value may have been cut short.
	// JSON and Parquet mark the end of each value, and never set it.
	Unterminated bool
	// Offset is the byte offset of the next line in the input, or 0 if reading cannot resume there.
	Offset int64
}

// Change returns the change that sets the pair, without its expiry.
func (r *Record) Change() kv.Change {
	return kv.Change{Key: r.Key, Do: kv.ChangeSet, Value: r.Value, Type: r.Type}
}

// Format is a file format for pairs.
type Format string

// The formats; see docs/formats.md.
const (
	NDJSON     Format = "ndjson"     // objects with key and value, or fields: one a line, over several lines, or in an array
	Object     Format = "object"     // one JSON object of keys and values
	CSV        Format = "csv"        // a table with the columns key and value
	Parquet    Format = "parquet"    // a table like CSV, which package parquet reads
	Env        Format = "env"        // a .env file: NAME=VALUE
	Properties Format = "properties" // a Java .properties file
	Consul     Format = "consul"     // output of `consul kv export`
	Etcd       Format = "etcd"       // output of `etcdctl get -w json`
	RedisDump  Format = "redis-dump" // output of redis-dump
	WorkersKV  Format = "workers-kv" // Cloudflare's bulk format of Workers KV
)

// Formats returns all formats.
func Formats() []Format {
	return []Format{NDJSON, Object, CSV, Parquet, Env, Properties, Consul, Etcd, RedisDump, WorkersKV}
}

// Unit returns what Record.Line counts in a format.
func (f Format) Unit() string {
	if f == Parquet {
		return "row"
	}
	return "line"
}

// aliases are other common names of formats.
var aliases = map[string]Format{"jsonl": NDJSON, "tsv": CSV, "dotenv": Env, ".env": Env}

// ParseFormat parses the name of a format.
func ParseFormat(name string) (Format, error) {
	name = strings.ToLower(name)
	if f, ok := aliases[name]; ok {
		return f, nil
	}
	if !slices.Contains(Formats(), Format(name)) {
		return "", fmt.Errorf("unknown format %q, want one of %v", name, Formats())
	}
	return Format(name), nil
}

// Options for reading an input. The zero value detects the format.
type Options struct {
	Format Format
	// KeyColumn and ValueColumn name the columns of a table, or the fields of JSON objects, with
	// the keys and the values, ignoring case. The defaults are key, and value or value_base64. If
	// only KeyColumn is set, a value is a JSON object of all other columns. A column without a name
	// goes by its position, such as #1.
	KeyColumn, ValueColumn string
	// Columns names the columns of a table that has no header.
	Columns []string
	// RowNames says that a table's header has no cell for the first column, as R writes it.
	RowNames bool
	// Separator separates the cells of a table. By default it is a comma, a semicolon or a tab.
	Separator byte
	// Encoding is that of text without a byte order mark. The default is UTF-8.
	Encoding *charmap.Charmap
	// References says how to read ${NAME} in .env and .properties files. By default it is an error.
	References References
	// Quotes says how to read quotation marks in a table. By default they are those of CSV, but a row
	// of TSV that is ambiguous is an error.
	Quotes Quotes
	// ExpiryAs says what a number means as an expiry. By default the column's name decides, and an unlikely number is an error.
	ExpiryAs ExpiryAs
	// IgnoreExpiry ignores when pairs expire.
	IgnoreExpiry bool
	// RefuseVersions makes the version of a pair an error, for a command that its user could take for a conditional write.
	RefuseVersions bool
	// NoFlags keeps flags of commands out of the errors about JSON lines and signs.
	NoFlags bool
	// Accept has the signs of missing or misread input that are not errors.
	Accept []Sign
	// Warn is told what the other options leave out of the input or convert, once for each cause. It may be nil.
	Warn func(text string)

	keysOnly   bool // set by Keys
	overridden bool // IgnoreExpiry has removed an expiry
	omitted    int  // the records that were left out so far
}

func (o *Options) warnf(format string, args ...any) {
	if o.Warn != nil {
		o.Warn(fmt.Sprintf(format, args...))
	}
}

// Pairs yields the pairs of an input in order. It stops at the first error.
func Pairs(r io.Reader, o Options) iter.Seq2[Record, error] {
	return func(yield func(Record, error) bool) {
		if err := o.Check(); err != nil {
			yield(Record{}, err)
			return
		}
		t, err := open(r)
		if err != nil {
			yield(Record{}, err)
			return
		}
		defer t.close()
		if o.Encoding != nil && !t.marked {
			t.r, t.plain = o.Encoding.NewDecoder().Reader(t.r), false
		}

		p := reader{t: t, yield: yield, asked: o, references: expander{asked: o.References}}
		switch err := p.read(); {
		case err == nil:
			p.asked.warnOfOmitted()
		case errors.Is(err, errEncoding) && !t.marked:
			yield(Record{}, o.advise(err, "to read the file as it is, name its encoding, as in --encoding windows-1252"))
		case !errors.Is(err, errStopped):
			yield(Record{}, err)
		}
	}
}

// errStopped ends reading when the caller has stopped the iteration.
var errStopped = errors.New("stopped")

// reader reads pairs from text.
type reader struct {
	t          *text
	yield      func(Record, error) bool
	asked      Options
	references expander
	format     Format // "" until it is known
}

func (r *reader) read() error {
	seen := r.t.aheadOfBlanks()
	head := bytes.TrimSpace(seen)
	if len(head) == 0 {
		if r.t.end == nil {
			return r.t.errorf("more than %d KiB of blanks", readSize>>10)
		}
		r.t.use(len(seen))
		return r.t.failure()
	}
	isJSON := startsJSON.Match(head)
	f := r.asked.format(isJSON)
	if f == "" && (!isJSON || startsWithSection(head)) {
		var err error
		if f, err = r.recognise(); err != nil {
			return err
		}
	}
	r.format = f
	switch f {
	case Parquet:
		return errors.New("the format is " + parquetOnly)
	case CSV:
		return r.csv()
	case Env:
		return r.env()
	case Properties:
		return r.properties(r.asked.Format == "")
	case WorkersKV: // like NDJSON, but with more fields
		r.format = NDJSON
	}
	objects := jsonReader{reader: r, consul: f == Consul || f == "" && r.t.startsConsulExport()}
	return objects.read()
}

// give yields a pair. If the pair is on a line of its own, reading can later resume at the next
// line.
func (r *reader) give(record Record, ownLine bool) error {
	if len(record.Value) > kv.MaxValueBytes {
		return r.t.errorAt(record.Line, "%w: a value of %d bytes, at most %d are allowed", kv.ErrTooLarge, len(record.Value), kv.MaxValueBytes)
	}
	record.Format, record.Unterminated = r.format, r.t.unterminated
	r.asked.override(&record)
	if ownLine {
		r.t.endLine()
		if r.t.plain {
			record.Offset = r.t.place()
		}
	}
	if !r.yield(record, nil) {
		return errStopped
	}
	return nil
}

package transfer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/manykv/manykv/internal/records"
	"github.com/manykv/manykv/internal/records/parquet"
)

// ErrNoTable is the error for a directory that is opened for its pairs, but is not Parquet.
var ErrNoTable = errors.New("a directory without Parquet files")

var (
	// auxiliary matches the paths that are not parts of a table: markers, checksums and unfinished files. As in Spark, a
	// directory like _id=1 is a partition.
	auxiliary = regexp.MustCompile(`(^|/)(\.|_[^/=]*/|_[^/]*$)|(\.crc|\.tmp|\.inprogress|\._COPYING_|_\$folder\$)$`)
	// tableLog matches the metadata of Delta Lake, Hudi and Iceberg, whose directories also hold deleted and replaced rows.
	tableLog = regexp.MustCompile(`(^|/)(_delta_log/|\.hoodie/|metadata/[^/]*\.metadata\.json$)`)
	// jobDirectory matches the directories in which Spark and Hive keep the output of a running or failed job.
	jobDirectory = regexp.MustCompile(`(^|/)(_temporary|\.spark-staging[^/]*|\.hive-staging[^/]*)/`)
	digits       = regexp.MustCompile(`\d+`)
)

// openTable opens the source as a directory of Parquet files. Parts are recognised by their content, because those of
// Hive have no extension.
func (f *PairsFile) openTable(follow bool) (err error) {
	if f.input.Format != "" && f.input.Format != records.Parquet {
		return ErrNoTable
	}
	f.parts, err = Config{Follow: follow}.openTree(f.source)
	if err != nil {
		return err
	}
	parts, err := f.parts.listParts(&f.input)
	if err != nil {
		return err
	}
	for _, part := range parts {
		f.bytes += part.size
	}
	table, err := parquet.OpenTable(inNaturalOrder(slices.Collect(maps.Keys(parts))), f.input,
		func(name string, use func(*io.SectionReader) error) error {
			return f.parts.withSection(parts[name], use)
		})
	if err != nil {
		return err
	}
	f.table, f.rows = table.Pairs, table.Rows()
	return nil
}

// listParts returns the parts of a table by their paths. It fails rather than omit what may be a part.
func (t *tree) listParts(o *records.Options) (parts map[string]file, err error) {
	parts = make(map[string]file)
	var empty, running, other string // the first path of each kind
	for f, err := range t.walk(context.Background()) {
		switch {
		case err != nil:
			return nil, err
		case tableLog.MatchString(f.key):
			return nil, fmt.Errorf("%s belongs to a Delta Lake, Hudi or Iceberg table, whose files may hold deleted rows: export it as plain Parquet", f.key)
		case auxiliary.MatchString(f.key):
			running = cmp.Or(running, strings.Trim(jobDirectory.FindString(f.key), "/"))
		case f.size == 0:
			empty = cmp.Or(empty, f.key)
		case strings.HasSuffix(f.key, ".parquet") || t.isParquet(f):
			parts[f.key] = f
		default:
			other = cmp.Or(other, f.key)
		}
	}
	for _, r := range slices.Concat(t.skipped.First, t.leftOut.First) {
		// Only the first remarks are known, and a later one may be about a part.
		if !auxiliary.MatchString(r.File) || max(t.skipped.Count, t.leftOut.Count) > maxNamed {
			if r.followable {
				r.Why += "; --follow follows all links"
			}
			return nil, fmt.Errorf("cannot read %s: %s", r.File, r.Why)
		}
	}
	switch {
	case len(parts) == 0:
		return nil, ErrNoTable
	case other != "":
		return nil, fmt.Errorf("%s is not a readable Parquet file: move it away, or begin its name with '_'", other)
	case running != "":
		return parts, o.Refuse(records.Skipped, "%s shows that a job is still writing the table, or has failed, so rows may be missing", running)
	case empty != "":
		return parts, o.Refuse(records.Skipped, "%s is empty, so rows may be missing", empty)
	}
	return parts, nil
}

// inNaturalOrder sorts paths so that data_2 precedes data_10, as their writer has numbered them.
func inNaturalOrder(paths []string) []string {
	const width = 20 // of a 64-bit number
	padded := make(map[string]string, len(paths))
	for _, path := range paths {
		padded[path] = digits.ReplaceAllStringFunc(path, func(n string) string { return strings.Repeat("0", max(0, width-len(n))) + n })
	}
	slices.SortFunc(paths, func(a, b string) int { return cmp.Or(cmp.Compare(padded[a], padded[b]), cmp.Compare(a, b)) })
	return paths
}

// withSection calls use with the content of a file, unless that has changed since it was listed.
func (t *tree) withSection(f file, use func(*io.SectionReader) error) error {
	r, err := t.open(f.path)
	if err != nil {
		return err
	}
	defer func() { _ = r.Close() }() // it was only read
	info, err := r.Stat()
	if err != nil {
		return err
	}
	if info.Size() != f.size || !info.ModTime().Equal(f.modified) {
		return errors.New("the file has changed since the command started")
	}
	return use(io.NewSectionReader(r, 0, f.size))
}

func (t *tree) isParquet(f file) (is bool) {
	_ = t.withSection(f, func(content *io.SectionReader) error { // an unreadable file is not Parquet
		is = parquet.Detect(content)
		return nil
	})
	return is
}

// looksLikeTable reports whether at least half of the first files that could be parts are Parquet.
func (t *tree) looksLikeTable(ctx context.Context) bool {
	const sample = 16 // enough to get past a README, and no delay for other directories
	seen, parts := 0, 0
	for f, err := range t.walk(ctx) {
		if err != nil || seen == sample {
			break
		}
		if auxiliary.MatchString(f.key) {
			continue
		}
		seen++
		if t.isParquet(f) {
			parts++
		}
	}
	return parts > 0 && 2*parts >= seen
}

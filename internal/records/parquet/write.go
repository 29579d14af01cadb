package parquet

import (
	"fmt"
	"io"
	"time"

	pq "github.com/parquet-go/parquet-go"

	"github.com/manykv/manykv/internal/records"
	"github.com/manykv/manykv/kv"
)

// groupBytes is the size of the pairs in a row group, which stays in memory until it is complete.
const groupBytes = 64 << 20

// exported is a row of an export, with the same columns as in CSV. Zero values of optional columns are null. The plain
// encoding is the one that all readers support.
type exported struct {
	Key      string `parquet:"key,plain"`
	Value    string `parquet:"value,plain"`
	Expires  int64  `parquet:"expires,optional,timestamp(millisecond)"`
	Encoding string `parquet:"manykv_encoding,optional,plain"`
}

// Writer writes pairs as rows that File.Pairs reads without loss.
type Writer struct {
	to    *pq.GenericWriter[exported]
	bytes int // in the current row group
}

// NewWriter returns a writer whose file is complete after Close.
func NewWriter(to io.Writer) *Writer {
	// Statistics would copy whole values into the footer.
	return &Writer{to: pq.NewGenericWriter[exported](to, pq.Compression(&pq.Zstd), pq.DataPageVersion(1),
		pq.DataPageStatistics(false), pq.SkipPageBounds("value"))}
}

// Write adds a pair that expires at a time; the zero time means never.
func (w *Writer) Write(key string, item *kv.Item, expiry time.Time) (err error) {
	row := exported{Key: key}
	if row.Value, row.Encoding, err = records.ValueText(item); err != nil {
		return fmt.Errorf("key %q: %w", key, err)
	}
	if !expiry.IsZero() {
		row.Expires = expiry.UnixMilli()
	}
	if _, err := w.to.Write([]exported{row}); err != nil {
		return err
	}
	w.bytes += len(key) + len(row.Value) + valueBytes
	if w.bytes < groupBytes {
		return nil
	}
	w.bytes = 0
	return w.to.Flush()
}

// Close writes the last row group and the footer. It does not close the destination.
func (w *Writer) Close() error { return w.to.Close() }

package parquet

import (
	"fmt"
	"math"
	"slices"
	"time"

	pq "github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/deprecated"
	"github.com/parquet-go/parquet-go/format"

	"github.com/manykv/manykv/internal/records"
)

// utcNames are the names that writers give to UTC.
var utcNames = []string{"", "UTC", "Etc/UTC", "+00:00", "Z"}

// logical returns the annotation of a type, or nil.
func logical(t pq.Type) format.LogicalTypeValue {
	if l := t.LogicalType(); l != nil {
		return l.Value
	}
	return nil
}

// chooseScalar sets the conversion of a leaf. If that changes or loses information, it also sets a warning or a loss.
func (l *leaf) chooseScalar(f *File) (err error) {
	h, e := &l.hint, f.elements[l.column.Index()]
	if !slices.Contains(utcNames, h.zone) {
		// Converting would make the pairs depend on the zone database of the machine that imports.
		l.warning = fmt.Sprintf("its times are stored in UTC, without the zone %.40q", h.zone)
	}
	switch {
	case h.extension == "":
	case h.extension == "pandas.interval":
		l.closed = records.QuotedKey(h.parameter("closed"))
	case h.extension == "arrow.json":
		l.scalar = document
	case h.extension == "arrow.uuid" && l.hasBytes(16):
		l.scalar = uuid
	case h.extension == "arrow.bool8" && l.isInteger():
		l.scalar = bool8
	case h.extension == "pandas.period" && l.isInteger():
		frequency, exact := h.parameter("freq"), false
		l.scalar, exact = period(frequency)
		if l.scalar == nil {
			return unsupported(fmt.Sprintf("a period of the frequency %.40q", frequency), "cast the column to a string")
		}
		if !exact {
			l.loss = fmt.Sprintf("its periods would be stored without their frequency %.40q", frequency)
		}
	default:
		l.loss = fmt.Sprintf("the type %.40q is not supported, so its underlying values would be stored", h.extension)
	}
	if l.scalar == nil {
		l.scalar, err = l.hinted()
	}
	if l.scalar == nil && err == nil {
		l.scalar, err = l.annotated(e, f.meta.byDuckDB())
	}
	if f.unknown[e] {
		l.loss = "its logical type is unknown, so its underlying values would be stored"
	}
	return err
}

func (l *leaf) isInteger() bool {
	return l.column.Type().Kind() == pq.Int32 || l.column.Type().Kind() == pq.Int64
}

func (l *leaf) hasBytes(n int) bool {
	return l.column.Type().Kind() == pq.FixedLenByteArray && l.column.Type().Length() == n
}

// hinted returns the conversion for a type that only the hint describes, or nil.
func (l *leaf) hinted() (scalar, error) {
	h := &l.hint
	switch t := logical(l.column.Type()).(type) {
	case nil, *format.IntType:
	case *format.TimeType:
		if h.kind == arrowDuration { // as fastparquet writes it
			return duration(unitOf(t.Unit))
		}
		return nil, nil
	default: // the annotation is right: writers may convert the unit, and leave the hint as it was
		return nil, nil
	}
	switch {
	case h.kind == arrowInt && l.hasBytes(16):
		return int128(h.signed), nil
	case h.kind == arrowFloat && l.hasBytes(2):
		return float16, nil
	case h.kind == arrowTimestamp && h.zone == "" && l.column.Type().Kind() == pq.Int96:
		return int96(localLayout), nil
	case !l.isInteger():
	case h.kind == arrowDuration:
		return duration(h.unit)
	case h.kind == arrowInterval:
		return months, nil
	case h.kind == arrowTimestamp:
		return timestamp(h.unit, h.zone != "", false), nil
	case h.kind == arrowTime:
		return timeOfDay(h.unit), nil
	case h.kind == arrowDate && l.column.Type().Kind() == pq.Int64:
		return timeAs(time.DateOnly, time.Millisecond, 0), nil
	}
	return nil, nil
}

// annotated returns the conversion for the leaf's type in Parquet.
func (l *leaf) annotated(e *format.SchemaElement, duckDB bool) (scalar, error) {
	if _, half := e.LogicalType.Value.(*format.Float16Type); half { // the library's types lack it
		return float16, nil
	}
	if e.ConvertedType.Valid && e.ConvertedType.V == deprecated.Interval {
		return interval, nil
	}
	switch t := logical(l.column.Type()).(type) {
	case *format.StringType, *format.EnumType:
		return bytesAs(records.TextCell), nil
	case *format.JsonType:
		return document, nil
	case *format.UUIDType:
		return uuid, nil
	case *format.DecimalType:
		return decimal(int(t.Scale))
	case *format.DateType:
		return timeAs(time.DateOnly, 24*time.Hour, math.MaxInt32), nil
	case *format.TimeType:
		return timeOfDay(unitOf(t.Unit)), nil
	case *format.TimestampType:
		return timestamp(unitOf(t.Unit), t.IsAdjustedToUTC, duckDB), nil
	case *format.IntType:
		if !t.IsSigned {
			return unsigned, nil
		}
	case *format.GeometryType, *format.GeographyType:
		l.loss = "its shapes would be stored as binary data (WKB), without their coordinate system"
	case *format.BsonType:
		l.warning = "its documents are stored as binary data (BSON)"
	}
	return physical, nil
}

// family returns a name that columns share if their values look alike in JSON; "" for a column of nulls.
func family(column *pq.Column) string {
	switch t := logical(column.Type()).(type) {
	case *format.NullType:
		return ""
	case *format.DecimalType, *format.IntType:
		return "number"
	case nil:
	default:
		return fmt.Sprintf("%T", t)
	}
	if !column.Leaf() {
		return "struct"
	}
	switch kind := column.Type().Kind(); kind {
	case pq.Int32, pq.Int64, pq.Float, pq.Double:
		return "number"
	default:
		return kind.String()
	}
}

package parquet

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	pq "github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/deprecated"
	"github.com/parquet-go/parquet-go/encoding/thrift"
	"github.com/parquet-go/parquet-go/format"

	"github.com/manykv/manykv/internal/records"
)

// TestDataframesKeepTheirTypes reads the files of testdata/dataframes.py. says has the start of each warning, then of the
// error. For the files in signs, the first of these is instead the error unless that sign is accepted.
func TestDataframesKeepTheirTypes(t *testing.T) {
	const paris = `column "paris": its times are stored in UTC, without the zone "Europe/Paris"`
	signs := map[string]records.Sign{
		"arrow id": records.Lossy, "duckdb-limits id": records.Lossy, "periods id": records.Lossy, "other-schema id": records.Lossy,
		"index-stale v": records.Skipped,
	}
	for _, c := range []struct {
		file, key, want string
		says            []string
	}{
		{"arrow", "id", `PT90S={"list":["-PT1.5S",null,"PT0S"],"struct":{"n":1,"d":"PT0.000000001S"},"map":{"PT1S":"PT0.000002S"},"category":"PT90S",` +
			`"uuid":"00000000-0000-0000-0000-000000000001","json":{"a":1},"bool8":true,"tensor":[0,1,2,3],"paris":"2026-07-01T12:00:00Z",` +
			`"latest":"2262-04-11T23:47:16.854775807"}`, []string{`column "tensor": the type "arrow.fixed_shape_tensor" is not supported`, paris}},
		{"arrow-int96", "id", `1={"local":"2026-07-01T12:00:00","utc":"2026-07-01T12:00:00Z"}`, nil},
		{"polars", "id", `-1={"signed":[-170141183460469231731687303715884105728,170141183460469231731687303715884105727,258],` +
			`"unsigned":340282366920938463463374607431768211454,"half":1.5,"category":"x","enum":"y","array":["PT90S"],"struct":{"d":"PT90S"},"time":"01:02:03"}`, nil},
		{"duckdb-limits", "id", `1={"day":["infinity","-infinity"],"us":["infinity","-infinity"],"ns":"infinity","midnight":"24:00:00",` +
			`"span":["P14M2DT3.5S","PT0S"],"place":"AQEAAAAAAAAAAADwPwAAAAAAAABA"}`, []string{`column "place": the type "geometry"`}},
		{"periods", "id", `1={"Y":"1969","Q":"1969Q3","Q-MAR":"1970Q2","M":"1969-08","2M":"1969-08","W":"1969-08-11/1969-08-17","W-WED":"1969-08-14/1969-08-20",` +
			`"D":"1969-08-14","h":"1969-08-14T10:00","min":"1969-08-14T10:20","s":"1969-08-14T10:20:30","ms":"1969-08-14T10:20:30.123",` +
			`"ns":"1969-08-14T10:20:30.123456789"}`, []string{`column "Q-MAR": its periods`}},
		{"business-days", "id", "", []string{`column "day": a period of the frequency "B" is not supported: cast`}},
		{"pandas", "id", `1={"interval":{"left":"PT0S","right":"PT90S","closed":"left"},"category":"x","nullable":null,"Name":"A","name":"a","ID":2}`, nil},
		{"pandas", "ID", `2={"id":1,"interval":{"left":"PT0S","right":"PT90S","closed":"left"},"category":"x","nullable":null,"Name":"A","name":"a"}`, nil},
		{"pandas", "NAME", "", []string{`the column "name" of the header is a duplicate`}},
		{"fastparquet", "id", `1={"span":"-PT90S","paris":"2026-07-01T12:00:00Z","category":"x"}`, []string{paris}},
		{"plain-times", "id", `1={"at":"1970-01-02T00:00:00Z","day":"1970-01-02","time":"00:01:01"}`, nil},
		{"spark", "id", `1={"spans":["PT90S"],"months":"-P14M"}`, nil},
		{"other-schema", "id", `1={"n":2}`, []string{`column "n": the file's Arrow schema does not describe it`}},
		{"old-lz4", "id", `a={"n":1}`, nil},
		{"ttl-months", "", "", []string{`row 1: key "a": "ttl" is "P1M", want seconds`}},

		{"index-range", "id", `10={"v":"a"} 5={"v":"b"}`, nil},
		{"index-range", "v", `a={"id":10} b={"id":5}`, nil},
		{"index-default", "v", `a={} b={}`, nil},
		{"index-default", records.PandasIndex, `0={"v":"a"} 1={"v":"b"}`, nil},
		{"index-named", "id", `2026-12={"v":"a"} 2027-01={"v":"b"}`, nil},
		{"index-levels", "id", `x={"v":"a","__index_level_1__":1,"n":3} y={"v":"b","__index_level_1__":2,"n":4}`, nil},
		{"index-stale", "id", "", []string{`the index "id": pandas saved it as a range that does not match`}},
		{"index-stale", "v", "b={}", []string{`the index "id" would be left out`}},
	} {
		var pairs, says []string
		o := records.Options{KeyColumn: c.key, Warn: func(text string) { says = append(says, text) }}
		if sign, ok := signs[c.file+" "+c.key]; ok {
			all, err := readRecords(sample(t, c.file), o, testMemory)
			if len(all) > 0 || err == nil || !strings.HasSuffix(err.Error(), "--accept "+string(sign)) {
				t.Fatalf("%s: got %d pairs and %v, want only an error for %s", c.file, len(all), err, sign)
			}
			says, o.Accept = append(says, err.Error()), []records.Sign{sign}
		}
		all, err := readRecords(sample(t, c.file), o, testMemory)
		for _, r := range all {
			pairs = append(pairs, r.Key+"="+string(r.Value))
		}
		if err != nil {
			says = append(says, err.Error())
		}
		if got := strings.Join(pairs, " "); got != c.want || !slices.EqualFunc(says, c.says, strings.HasPrefix) {
			t.Errorf("%s, %q: got %s, %q, want %s, %q", c.file, c.key, got, says, c.want, c.says)
		}
	}
}

func TestADurationIsATTLInEveryUnit(t *testing.T) {
	for _, name := range []string{"s", "ms", "us", "ns", "polars", "fastparquet", "duckdb"} {
		before := time.Now()
		got, err := readRecords(sample(t, "ttl-"+name), records.Options{}, testMemory)
		if err != nil || len(got) != 3 || !got[2].Expiry.IsZero() {
			t.Fatalf("%s: got %+v, %v, want 3 pairs, the last without expiry", name, got, err)
		}
		for i, want := range []time.Duration{90 * time.Second, 25 * time.Hour} {
			if read := got[i].Expiry.Add(-want); read.Before(before) || read.After(time.Now()) {
				t.Errorf("%s: got a TTL of %v, want %v", name, got[i].Expiry.Sub(before), want)
			}
		}
	}
	got, err := readRecords(sample(t, "expires-infinity"), records.Options{}, testMemory)
	if err != nil || len(got) != 2 || !got[0].Expiry.IsZero() || got[1].Expiry.Unix() != 0 {
		t.Errorf("got %+v, %v, want a pair that never expires and one that has", got, err)
	}
}

func TestLateTimestampsOfSpark(t *testing.T) {
	const microsPerDay = secondsPerDay * 1e6
	julian := time.Date(290000, 12, 30, 23, 0, 0, 0, time.UTC).UnixMicro()
	julian += 2440588 * microsPerDay // overflows
	nanos := julian % microsPerDay * 1000
	got, _ := physical(nil, pq.Int96Value(deprecated.Int96{uint32(nanos), uint32(nanos >> 32), uint32(julian / microsPerDay)}))
	if want := "290000-12-30T23:00:00Z"; string(got.Text) != want {
		t.Errorf("got %s, want %s", got.Text, want)
	}
}

func encode(t *testing.T, v any) []byte {
	b, err := thrift.Marshal(new(thrift.CompactProtocol), v)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// withPage returns the file index-default with another page for its two optional strings, and with an entry without a
// value in its metadata.
func withPage(t *testing.T, codec format.CompressionCodec, header format.PageHeader, body string) []byte {
	f, err := Open(section(sample(t, "index-default")))
	if err != nil {
		t.Fatal(err)
	}
	header.CompressedPageSize = int32(len(body))
	pages := slices.Concat(encode(t, &format.PageHeader{Type: format.IndexPage}), encode(t, &header), []byte(body))
	f.meta.RowGroups[0].Columns[0].Chunk = chunkInfo{Codec: codec, Values: 2, Size: int64(len(pages)), Data: int64(len(magic))}
	for i := range f.meta.Entries {
		if f.meta.Entries[i].Key == arrowKey {
			f.meta.Entries[i].Value = ""
		}
	}
	footer := encode(t, &f.meta)
	return slices.Concat([]byte(magic), pages, footer, binary.LittleEndian.AppendUint32(nil, uint32(len(footer))), []byte(magic))
}

func TestUnusualPagesAreNotCalledDamaged(t *testing.T) {
	const plain = "\x02\x00\x00\x00\x04\x01" + "\x01\x00\x00\x00a\x01\x00\x00\x00b" // the levels, then the strings
	const both = `1 0={"v":"a"} 2 1={"v":"b"}`
	v1 := func(levels, values format.Encoding) format.PageHeader {
		return format.PageHeader{UncompressedPageSize: int32(len(plain)),
			DataPageHeader: thrift.New(format.DataPageHeader{NumValues: 2, Encoding: values, DefinitionLevelEncoding: levels})}
	}
	usual := v1(format.RLE, format.Plain)
	nulls := format.PageHeader{Type: format.DataPageV2, UncompressedPageSize: 2,
		DataPageHeaderV2: thrift.New(format.DataPageHeaderV2{NumValues: 2, NumNulls: 2, NumRows: 2, DefinitionLevelsByteLength: 2})}
	hadoop := func(half string) string { return "\x00\x00\x00\x08\x00\x00\x00\x09\x80" + half } // 8 literals
	for _, c := range []struct {
		name   string
		codec  format.CompressionCodec
		header format.PageHeader
		body   string
		want   string // "" if the file is refused
	}{
		{"no values to decompress", format.Snappy, nulls, "\x04\x00", `1 0={"v":null} 2 1={"v":null}`},
		{"Hadoop's LZ4", oldLZ4, usual, hadoop(plain[:8]) + hadoop(plain[8:]), both},
		{"bare LZ4", oldLZ4, usual, "\xf0\x01" + plain, both},
		{"another LZ4", oldLZ4, usual, "\x04\x22\x4d\x18" + plain, ""},
		{"LZO", format.LZO, usual, plain, ""},
		{"old levels", format.Uncompressed, v1(4, format.Plain), plain, ""},
		{"a future encoding", format.Uncompressed, v1(format.RLE, 99), plain, ""},
	} {
		got, err := read(withPage(t, c.codec, c.header, c.body), records.PandasIndex, "")
		if strings.Join(got, " ") != c.want || errors.Is(err, errDamaged) || errors.Is(err, errUnsupported) != (c.want == "") {
			t.Errorf("%s: got %q, %v, want %q", c.name, got, err, c.want)
		}
	}
}

// TestPaddingIsRemoved: the library would print a warning about the zeros after fastparquet's strings.
func TestPaddingIsRemoved(t *testing.T) {
	f, err := Open(section(sample(t, "ttl-fastparquet")))
	if err != nil {
		t.Fatal(err)
	}
	c := checker{file: f.from, memory: testMemory, left: testMemory}
	stream, err := c.chunk(f.file.Root().Column("key"), &f.meta.RowGroups[0].Columns[0].Chunk)
	if err != nil {
		t.Fatal(err)
	}
	got, err := io.ReadAll(io.NewSectionReader(stream, 0, testMemory))
	if err != nil || !bytes.HasSuffix(got, []byte("\x01\x00\x00\x00c")) {
		t.Errorf("got %q, %v, want a page that ends with its last string", got, err)
	}
}

// FuzzArrowHints: no schema causes a panic, or more hints than it has bytes.
func FuzzArrowHints(f *testing.F) {
	for _, name := range []string{"arrow", "polars", "pandas"} {
		file, err := Open(section(sample(f, name)))
		if err != nil {
			f.Fatal(err)
		}
		schema, _ := base64.StdEncoding.DecodeString(file.meta.lookup(arrowKey))
		f.Add(schema)
		f.Add(schema[:len(schema)-40])
	}
	f.Fuzz(func(t *testing.T, schema []byte) {
		for name, hints := range arrowHints(base64.StdEncoding.EncodeToString(schema)) {
			if len(hints) > len(schema) {
				t.Errorf("%q: got %d hints from %d bytes", name, len(hints), len(schema))
			}
		}
	})
}

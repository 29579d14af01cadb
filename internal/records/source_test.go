package records

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

// pairsOf returns the pairs of an input as "key=value|" each, its warnings, and the final error.
func pairsOf(r io.Reader, o Options) (pairs, warnings string, _ error) {
	o.Warn = func(text string) { warnings += text + "\n" }
	for record, err := range Pairs(r, o) {
		if err != nil {
			return pairs, warnings, err
		}
		pairs += fmt.Sprintf("%s=%s|", record.Key, record.Value)
	}
	return pairs, warnings, nil
}

// inAllEncodings returns a text as it is, and in every encoding and compression.
func inAllEncodings(t *testing.T, text string) map[string][]byte {
	files := map[string][]byte{"UTF-8": []byte(text)}
	for name, encode := range encodings {
		files[name] = encode(t, text)
	}
	return files
}

func TestPairsReportEveryReadError(t *testing.T) {
	encoded := make(map[Format]bool)
	for _, s := range samples {
		files := map[string][]byte{"UTF-8": []byte(s.text)}
		if !encoded[s.format] { // one sample of each format keeps the test short
			encoded[s.format] = true
			files = inAllEncodings(t, s.text)
		}
		want, _, err := pairsOf(strings.NewReader(s.text), Options{})
		testkit.Must(t, err)
		for name, file := range files {
			formats := []Format{s.format}
			if name == "UTF-8" {
				formats = append(formats, "")
			}
			for fault := range testkit.Faults(len(file)) {
				for _, format := range formats {
					got, _, err := pairsOf(fault.Reader(file), Options{Format: format})
					if !errors.Is(err, fault.Err) || !strings.HasPrefix(want, got) {
						t.Fatalf("%s in %s, format %q, %v: got %q, %v", s.name, name, format, fault, got, err)
					}
				}
			}
		}
	}
}

func TestKeysReportEveryReadError(t *testing.T) {
	for name, file := range inAllEncodings(t, "ana\r\n\"ben\"\r\ncy 😀\r\ndora") {
		for fault := range testkit.Faults(len(file)) {
			var got, key string
			var err error
			for key, err = range Keys(fault.Reader(file), Options{}) {
				if err == nil {
					got += key + "|"
				}
			}
			if !errors.Is(err, fault.Err) || !strings.HasPrefix("ana|ben|cy 😀|", got) {
				t.Fatalf("%s, %v: got %q, %v", name, fault, got, err)
			}
		}
	}
}

func TestTruncationIsReported(t *testing.T) {
	check := func(file []byte, format Format, from int) {
		t.Helper()
		want, _, err := pairsOf(bytes.NewReader(file), Options{Format: format})
		testkit.Must(t, err)
		for n := from; n < len(file); n++ {
			got, _, err := pairsOf(bytes.NewReader(file[:n]), Options{Format: format})
			if err == nil || !strings.HasPrefix(want, got) {
				t.Fatalf("%q as %q: got %q, %v, want an error after a part of %q", file[:n], format, got, err, want)
			}
		}
	}
	check([]byte(`{"a":12345,"b":6.75}`), Object, 1)
	for _, s := range samples {
		if text := []byte(strings.TrimSpace(s.text)); json.Valid(text) {
			check(text, "", 1)
			check(text, s.format, 1)
		}
	}
	for _, compression := range []string{"gzip", "zstd"} {
		first := encodings[compression](t, "key,value\na,12345\nb,678\n")
		check(first, "", 1)
		check(append(first, encodings[compression](t, "c,90\n")...), "", len(first)+1)
	}
}

func TestAnExportTruncatedWithinARowIsReported(t *testing.T) {
	for _, separator := range []string{",", "\t"} {
		var file bytes.Buffer
		w := NewCSVWriter(&file, separator, true)
		for _, value := range []string{"plain", "\xff\x00", "=1+1", `a, "b"`} {
			testkit.Must(t, w.Write("k", &kv.Item{Value: []byte(value)}, time.Time{}))
		}
		testkit.Must(t, w.Flush())
		text := file.String()
		for n := strings.Index(text, "\n") + 1; n <= len(text); n++ {
			if _, _, err := pairsOf(strings.NewReader(text[:n]), Options{}); (err == nil) != (text[n-1] == '\n') {
				t.Errorf("%q: got %v", text[:n], err)
			}
		}
	}
}

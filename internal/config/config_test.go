package config

import (
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"
	"unicode/utf16"
)

type settings struct {
	Name    string   `toml:"name"`
	Join    []string `toml:"join"`
	CAFile  string   `toml:"ca_file"`
	Journal int64    `toml:"journal_bytes"`
	Shards  int      `toml:"shards"`
	PProf   bool     `toml:"pprof"`
	Auto    string   `toml:"auto_split"`
	Other   int      `toml:"-"`
}

func load(t *testing.T, text string) (settings, error) {
	t.Helper()
	file := filepath.Join(t.TempDir(), "n1.toml")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	var got settings
	f, err := Read(file)
	if err == nil {
		err = f.Into(&got)
	}
	if err != nil && !strings.HasPrefix(err.Error(), file) {
		t.Errorf("got %v, want the name of the file first", err)
	}
	got.CAFile = strings.TrimPrefix(got.CAFile, filepath.Dir(file)+"/")
	return got, err
}

func inUTF16(text string, little bool) string {
	var out []byte
	for _, unit := range utf16.Encode([]rune("\ufeff" + text)) {
		if little {
			out = append(out, byte(unit), byte(unit>>8))
		} else {
			out = append(out, byte(unit>>8), byte(unit))
		}
	}
	return string(out)
}

func TestFilesAreReadAsEditorsSaveThem(t *testing.T) {
	const text = "name = 'größe'\r\njoin = ['a:1', 'b:1']\r\nca_file = 'certs/ca.crt'\r\njournal_bytes = '128MiB'\r\nshards = 6\r\npprof = true\r\n"
	want := settings{Name: "größe", Join: []string{"a:1", "b:1"}, CAFile: "certs/ca.crt", Journal: 128 << 20, Shards: 6, PProf: true}
	for name, saved := range map[string]string{
		"CRLF": text, "LF": strings.ReplaceAll(text, "\r", ""), "a byte order mark": "\xef\xbb\xbf" + text,
		"CR": strings.ReplaceAll(text, "\n", ""), "CR in UTF-16": inUTF16(strings.ReplaceAll(text, "\n", ""), true),
		"CR after a comment": "# n1\r" + text, "CR twice": strings.ReplaceAll(text, "\r", "\r\r"),
		"UTF-16": inUTF16(text, true), "big-endian UTF-16": inUTF16(text, false), "other case": strings.Replace(text, "shards", "Shards", 1),
	} {
		if got, err := load(t, saved); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got %+v, %v, want %+v", name, got, err, want)
		}
	}
}

func TestSwitchesMayBeBooleans(t *testing.T) {
	for value, want := range map[string]string{"'off'": "off", "'Off'": "off", "false": "off", "'false'": "off", "true": "on", "'on'": "on"} {
		if got, err := load(t, "auto_split = "+value); err != nil || got.Auto != want {
			t.Errorf("%s is read as %q, %v, want %q", value, got.Auto, err, want)
		}
	}
}

func TestAMistakeIsNamedWithItsLineAndWhatIsAllowed(t *testing.T) {
	for _, c := range []struct{ text, says string }{
		{"name = 'a'\nname = 3", "line 2: "},
		{"\nname = 3", `line 2: name = 3, want text in quotes`},
		{"# a\r\r\nname = 3\r", `line 3: name = 3, want text in quotes`},
		{"join = 'a:1'", `line 1: join = "a:1", want a list, such as ["a", "b"]`},
		{"join = ['a:1', 2]", `, want a list, such as ["a", "b"]`},
		{"pprof = 'yes'", `line 1: pprof = "yes", want true or false`},
		{"shards = '6'", `line 1: shards = "6", want a whole number`},
		{"shards = 1.5", `line 1: shards = 1.5, want a whole number`},
		{"# a\n\njournal_bytes = '128 parrots'", `line 3: journal_bytes = "128 parrots", want a number of bytes or a size, such as "128MiB"`},
		{"name = 'a'\n[tls]\nca_file = 'x'", `line 2: unknown setting "tls"`},
		{"ca-file = 'x'", `line 1: unknown setting "ca-file", did you mean ca_file`},
		{"name = a", "line 1: "},
		{"name =\u00a0'a'", "line 1: unexpected character U+00A0 at start of value"},
		{"# é\r\nname = 'é'\u00a0", "line 2: expected newline but got U+00A0"},
		{"\u00a0name = 'a'", "start of key: U+00A0"},
		{"name\u00a0= 'a'", ", at U+00A0"},
		{"name = “a”", "U+201C '“'"},
		{`name = "C:\Übung"`, "invalid escape character U+00DC 'Ü'"},
		{"name = 'a'\njoin = [\n", "line "},
	} {
		if got, err := load(t, c.text); err == nil || !strings.Contains(err.Error(), c.says) {
			t.Errorf("%q: got %+v, %v, want %q", c.text, got, err, c.says)
		}
	}
}

func TestPathsMayStartAtHome(t *testing.T) {
	t.Setenv("HOME", "/home/me")
	for text, want := range map[string]string{"~/certs/ca.crt": "/home/me/certs/ca.crt", "/etc/ca.crt": "/etc/ca.crt", "~other/x": "~other/x"} {
		if got, err := load(t, "ca_file = '"+text+"'"); err != nil || got.CAFile != want {
			t.Errorf("%s: got %q, %v, want %q", text, got.CAFile, err, want)
		}
	}
}

func TestSizes(t *testing.T) {
	for text, want := range map[string]int64{
		"134217728": 128 << 20, "128MiB": 128 << 20, "128Mi": 128 << 20, "128 mib": 128 << 20, "1.5GiB": 3 << 29,
		"128MB": 128e6, "128M": 128e6, "2k": 2000, "7B": 7, "0": 0, "-1": -1, "1TiB": 1 << 40,
	} {
		if got, err := Size(text); err != nil || got != want {
			t.Errorf("%s: got %d, %v, want %d", text, got, err, want)
		}
	}
	for _, text := range []string{"0.5", "1.5", "0.0001k", "", "MiB", "-1MiB", "1XB", "1iB", "99999999999TiB", "1,5GiB"} {
		if got, err := Size(text); err == nil {
			t.Errorf("%q: got %d, want an error", text, got)
		}
	}
}

func TestTimes(t *testing.T) {
	for text, want := range map[string]string{
		"5": "5s", "0.25": "250ms", "250ms": "250ms", "1h30m": "1h30m0s", "-1": "-1s",
		"7d": "168h0m0s", "1.5d": "36h0m0s", "1d12h30m": "36h30m0s", "-1d1h": "-25h0m0s", "0d": "0s", "106751d23h": "2562047h0m0s",
	} {
		if got, err := Duration(text); err != nil || got.String() != want {
			t.Errorf("%s: got %v, %v, want %s", text, got, err, want)
		}
	}
	for _, text := range []string{"", "soon", "nan", "1e300", "d", ".d", "1d2", "1d1d", "1d-1h", "1.2.3d", "7days", "106752d", "106751d24h", "213504d"} {
		if got, err := Duration(text); err == nil {
			t.Errorf("%q: got %v, want an error", text, got)
		}
	}
}

// FuzzDuration checks that days change nothing about Go's own syntax, and never overflow.
func FuzzDuration(f *testing.F) {
	for _, text := range []string{"5", "1h30m", "7d", "-1.5d12h", "106751d23h47m17s"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		got, err := Duration(text)
		if want, wrong := time.ParseDuration(text); wrong == nil && (err != nil || got != want) {
			t.Errorf("%q: got %v, %v, want %v", text, got, err, want)
		}
		if got != 0 && got < 0 != strings.HasPrefix(text, "-") {
			t.Errorf("%q: got %v, which has the wrong sign", text, got)
		}
	})
}

package records

import (
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/iotest"
	"unicode/utf16"

	"github.com/klauspost/compress/zstd"
)

// readAll returns what Pairs yields, as "line key=value" each, and the final error.
func readAll(text string, f Format) ([]string, error) {
	return readWith(text, Options{Format: f})
}

func readWith(text string, o Options) ([]string, error) {
	var found []string
	for record, err := range Pairs(strings.NewReader(text), o) {
		if err != nil {
			return found, err
		}
		found = append(found, fmt.Sprintf("%d %s=%s", record.Line, record.Key, record.Value))
	}
	return found, nil
}

// samples are typical files. The result must be the same whether their format is
// detected or named.
var samples = []struct {
	name   string
	format Format
	text   string
	want   string // lines of readAll
}{
	{"pairs", NDJSON, "{\"key\":\"a\",\"value\":\"1\"}\n\n{\"key\":\"b\",\"value_base64\":\"/wA=\"}\n", "1 a=1|3 b=\xff\x00"},
	{"get-many's output", NDJSON, "null\n{\"key\":\"a\",\"value\":\"1\"}\nnull\n{\"key\":\"c\",\"value\":\"3\"}\n", "2 a=1|4 c=3"},
	{"get --with-version", NDJSON, `{"key":"k","value":"text","version":17}`, "1 k=text"},
	{"an array over several lines", NDJSON, "[\n  {\"key\":\"a\",\"value\":\"1\"},\n  null,\n  {\n    \"key\":\"b\",\n    \"value\":\"2\"\n  }\n]\n", "2 a=1|4 b=2"},
	{"pretty pairs", NDJSON, "{\n  \"key\": \"a\",\n  \"value\": \"1\"\n}\n{\n  \"key\": \"b\",\n  \"value\": \"2\"\n}\n", "1 a=1|5 b=2"},
	{"values that are no text", NDJSON,
		`{"key":"a","value":1.50}{"key":"b","value":true} {"key":"c","value":{"n": [1, -2e+3, "\u00e9\n", null], "x" : {}}}` + "\n" + `{"key":"d","value":[]}`,
		`1 a=1.50|1 b=true|1 c={"n":[1,-2e+3,"\u00e9\n",null],"x":{}}|2 d=[]`},
	{"joined files", NDJSON, "{\"key\":\"a\",\"value\":\"1\"}\r\n\ufeff{\"key\":\"b\",\"value\":\"2\"}\r\n\ufeff", "1 a=1|2 b=2"},
	{"one pretty pair", NDJSON, "{\n  \"key\": \"a\",\n  \"value\": {\n    \"n\": 1\n  }\n}\n", `1 a={"n":1}`},
	{"no pairs", NDJSON, " [ ] \n", ""},
	{"an object of keys and values", Object, "{\n  \"a\": \"1\",\n  \"b\": 2,\n  \"c\": {\"d\": 1}\n}\n", "2 a=1|3 b=2|4 c={\"d\":1}"},
	{"a key twice", Object, `{"a": "1", "b": "", "a": "2"}`, "1 a=1|1 b=|1 a=2"},
	{"a key like a field of etcd", Object, `{"header":"x"}`, "1 header=x"},
	{"consul kv export", Consul, "[\n\t{\n\t\t\"key\": \"config/\",\n\t\t\"flags\": 0,\n\t\t\"value\": \"\"\n\t},\n\t{\n\t\t\"key\": \"config/n\",\n\t\t\"flags\": 0,\n\t\t\"value\": \"aGk=\"\n\t}\n]\n",
		"2 config/=|7 config/n=hi"},
	{"Consul's API", Consul, `[{"LockIndex":0,"Key":"a","Flags":0,"Value":null,"CreateIndex":3,"ModifyIndex":3},{"LockIndex":0,"Key":"b","Flags":0,"Value":"aGk=","CreateIndex":3,"ModifyIndex":3}]`,
		"1 a=|1 b=hi"},
	{"etcdctl get -w json", Etcd, `{"header":{"cluster_id":32,"revision":4},"kvs":[{"key":"Y2Fmw6k=","create_revision":3,"version":1,"value":"eA=="},{"key":"ZW1wdHk=","version":1}],"count":2}` + "\n",
		"1 café=x|1 empty="},
	{"etcdctl get, sorted by another program", Etcd, `{"count":1,"kvs":[{"value":"eA==","key":"YQ=="}],"header":{"cluster_id":1}}`, "1 a=x"},
	{"etcdctl get of nothing", Etcd, `{"header":{"cluster_id":32,"revision":4}}`, ""},
	{"redis-dump", RedisDump, `{"db":0,"key":"a","ttl":-1,"type":"string","value":"text","size":4}` + "\n" + `{"db":0,"key":"b","ttl":-1,"type":"string","value":"é","size":1}`,
		"1 a=text|2 b=é"},
	{"redis-dump --base64", RedisDump, `{"db":0,"key":"a","ttl":-1,"type":"string","value":"dGV4\ndA==\n","size":4}`, "1 a=text"},
	{"Workers KV", WorkersKV, "[\n{\"key\":\"a\",\"value\":\"1\"},\n{\"key\":\"b\",\"value\":\"/wA=\",\"base64\":true,\"expiration\":1999999999},\n" +
		"{\"key\":\"c\",\"value\":\"/wA=\",\"base64\":false,\"expiration_ttl\":60,\"metadata\":null}]", "2 a=1|3 b=\xff\x00|4 c=/wA="},
	{"CSV", CSV, "key,value\ncity,Lima\n\"a,b\",\"say \"\"hi\"\"\"\n", `2 city=Lima|3 a,b=say "hi"`},
	{"CSV of a spreadsheet", CSV, "Settings 2026;;\r\n;;\r\nValue;KEY;\r\n1,5;rate;\r\n\"two\r\nlines\";text;\r\n;;\r\n;empty;\r\n", "4 rate=1,5|5 text=two\r\nlines|8 empty="},
	{"CSV with a separator line", CSV, "sep=;\r\nkey;value\r\na;1\r\n", "3 a=1"},
	{"TSV", CSV, "\tvalue\tkey\n\t5\" pipe\ta\n", `2 a=5" pipe`},
	{"CSV with blanks in the header", CSV, "key ,value\na,1\n", "2 a=1"},
	{"CSV with blanks after separators", CSV, "key, value\na, 1\nb,2\nc, \"x, y\"\n", "2 a=1|3 b=2|4 c=x, y"},
	{"CSV with bytes", CSV, "key,value_base64\na,/wA=\n", "2 a=\xff\x00"},
	{"CSV of pandas", CSV, ",key,value\n0,a,1\n1,b,2\n", "2 a=1|3 b=2"},
	{"TSV with a header in a value", CSV, "key\tvalue\na\tx,key,value\n", "2 a=x,key,value"},
	{".env with no-break spaces", Env, "title =\u00a0\"Blue shop\"\nport\u00a0= 80\u00a0# web\n", "1 title=Blue shop|2 port=80"},
	{".env with an INI file in a value", Env, "INI=\"\\\"\n[a]\n\"\n", "1 INI=\"\n[a]\n"},
	{".env with names like magic numbers", Env, "REDIS0010=1\nPAR1=2\n", "1 REDIS0010=1|2 PAR1=2"},
	{"CSV with CR", CSV, "key,value\ra,1\rb,2\r", "2 a=1|3 b=2"},
	{".env", Env, "# settings\nDB_HOST=db.example\nexport GREETING=\"hello\\tworld\" # not this\n\nEMPTY=\nCOLOR=#fff # white\nNONE= # nothing\nPASS='pa$$ \\n'\nPEM=\"one\r\ntwo\"\n",
		"2 DB_HOST=db.example|3 GREETING=hello\tworld|5 EMPTY=|6 COLOR=#fff|7 NONE=|8 PASS=pa$$ \\n|9 PEM=one\ntwo"},
	{".env with names like those of Elasticsearch", Env, "export discovery.type=single-node\nJAVA-OPTS=\"-Xms1g -Xmx1g\"\n", "1 discovery.type=single-node|2 JAVA-OPTS=-Xms1g -Xmx1g"},
	{".properties", Properties, "# Spring\n! old\n\nserver.port=8080\r\nspring.application.name = shop\n  greeting : h\\u00e9llo \\ud83d\\ude00\\n\n" +
		"a\\:b\\ c=x \\\n   ! y\\\\\nempty=\npath=C:\\\\data\nurl=http\\://x/?a=b:c\nlist[0]=pa$$word\n",
		"4 server.port=8080|5 spring.application.name=shop|6 greeting=héllo 😀\n|7 a:b c=x ! y\\|9 empty=|10 path=C:\\data|11 url=http://x/?a=b:c|12 list[0]=pa$$word"},
	{"nothing", NDJSON, " \r\n\n", ""},
}

func TestFilesAreReadAsPeopleHaveThem(t *testing.T) {
	for _, s := range samples {
		for _, f := range []Format{"", s.format} {
			got, err := readAll(s.text, f)
			if err != nil || strings.Join(got, "|") != s.want {
				t.Errorf("%s, format %q: got %q, %v, want %q", s.name, f, got, err, s.want)
			}
		}
	}
}

// utf16Of encodes text as UTF-16, which Windows programs call Unicode.
func utf16Of(text string, big bool) []byte {
	var b []byte
	for _, unit := range utf16.Encode([]rune(text)) {
		if big {
			b = append(b, byte(unit>>8), byte(unit))
		} else {
			b = append(b, byte(unit), byte(unit>>8))
		}
	}
	return b
}

// encodings are the encodings and compressions that every file may have.
var encodings = map[string]func(t *testing.T, text string) []byte{
	"UTF-8 with a byte order mark": func(_ *testing.T, text string) []byte { return []byte("\ufeff" + text) },
	"UTF-16 LE":                    func(_ *testing.T, text string) []byte { return utf16Of("\ufeff"+text, false) },
	"UTF-16 BE":                    func(_ *testing.T, text string) []byte { return utf16Of("\ufeff"+text, true) },
	"gzip": func(t *testing.T, text string) []byte {
		var b bytes.Buffer
		z := gzip.NewWriter(&b)
		if _, err := io.WriteString(z, "\ufeff"+text); err != nil || z.Close() != nil {
			t.Fatal(err)
		}
		return b.Bytes()
	},
	"zstd": func(t *testing.T, text string) []byte {
		z, err := zstd.NewWriter(nil)
		if err != nil {
			t.Fatal(err)
		}
		defer z.Close()
		return z.EncodeAll(utf16Of("\ufeff"+text, false), nil)
	},
}

func TestEveryEncodingIsRead(t *testing.T) {
	for name, encode := range encodings {
		for _, s := range samples {
			if len(s.text) < 4 || strings.HasPrefix(s.text, " ") {
				continue
			}
			got, err := readAll(string(encode(t, s.text)), "")
			if err != nil || strings.Join(got, "|") != s.want {
				t.Errorf("%s in %s: got %q, %v, want %q", s.name, name, got, err, s.want)
			}
		}
		var keys []string
		for key, err := range Keys(bytes.NewReader(encode(t, "ana\r\n\r\n\"\"\r\nben 😀\r\n")), Options{}) {
			if err != nil {
				t.Errorf("keys in %s: %v", name, err)
			}
			keys = append(keys, key)
		}
		if got := strings.Join(keys, "|"); got != "ana||ben 😀" {
			t.Errorf("keys in %s: got %q, want ana, the empty key and ben 😀", name, got)
		}
	}
}

func TestWhatIsNotCertainIsRefused(t *testing.T) {
	for _, c := range []struct {
		format     Format
		text, says string
	}{
		{"", "{\"key\":\"a\",\"value\":\"1\"}\n{\"key\":\"b\"\n{\"key\":\"c\",\"value\":\"3\"}", "line 3: got '{', want ',' or '}'"},
		{"", `{"key":"k"}`, `line 1: want either "value" or "value_base64"`},
		{"", `{"key":"k","value":null}`, `null is not a value`},
		{"", `{"a":"1","b":null}`, `"b": null is not a value`},
		{"", `{"key":"k","value":"v","value_base64":"dg=="}`, "either"},
		{"", `{"key":7,"value":"v"}`, `"key" is 7, want text in quotes`},
		{"", `{"key":"k","value":"v","tll":3}`, `unknown field "tll"`},
		{"", `{"key":"k","key":"l","value":"v"}`, `duplicate field "key"`},
		{"", `{"key":"k","value_base64":"AP8"}`, `"value_base64" is not base64`},
		{"", `{"Key":"k","Value":"v"}`, `unknown field "Key"`},
		{"", `{"name":"a","value":"1"}`, `unknown field "name"`},
		{"", "{\"name\":\"a\",\"text\":\"1\"}\n{\"name\":\"b\",\"text\":\"2\"}", `line 1: no "key" in an object that is not the whole input`},
		{"", `[{"a":"1"}]`, "to store the fields a as objects, use --key-column NAME"},
		{"", `{"apiVersion":"v1","data":{"a":"1"},"kind":"ConfigMap"}`, "jq .data FILE"},
		{"", `["a","b"]`, `line 1: got "a", want a pair`},
		{"", `[{"key":"a","value":"1","expires":null,"note":"x"}]`, `unknown field "note", want "key" and "value" or "value_base64"; to leave other fields out, use --value-column value` + "\n"},
		{"", `{"key":"k","value":"v","base64":1}`, `"base64" is 1, want true or false`},
		{"", `{"key":"k","value":"v","base64":true}`, `"value" is not base64`},
		{NDJSON, `{"key":"k","value":"v","metadata":1}`, `unknown field "metadata"`},
		{"", `{"key":"k","value":"v"`, "line 1: unexpected end of input"},
		{"", `{"key":"k","value":"v"}]`, `got ']'`},
		{"", `{"key":"k","value":“v”}`, `got '“'`},
		{"", `{"key":"k","value":"\x41"}`, `a backslash is written \\`},
		{"", `{"a":"1",}`, "a ',' before '}': remove it"},
		{"", "{\"a\":\"\x83\\\x83\"}", "not UTF-8 text"}, // Shift JIS
		{"", `{"key":"k","value":01}`, "got 01, want a value"},
		{"", `{"key":"k","value":NaN}`, "got NaN, want a value"},
		{"", "{\"key\":\"k\",\"value\":\"a\nb\"}", "line 1: got '\\n'"},
		{"", "{\"key\":\"k\",\"value\":\"v\"}\n{\"key\":\"k\",\"value\":\"caf\xe9\"}", "line 2: not UTF-8 text; if the file is in Latin-1"},
		{"", `{"key":"\ud83d","value":"v"}`, `got "\\ud83d`},
		{"", `{"key":"k","value":"\ude00\ud83d"}`, "two of these"},
		{"", `{"key":"k","value":"\ud83d\u0041"}`, "two of these"},
		{"", `{"key":"k","value":` + strings.Repeat("[", 2*maxDepth) + `}`, "more than 1000 deep"},
		{"", `{"db":0,"key":"l","ttl":-1,"type":"list","value":["a","b"],"size":2}`, `key "l" is a Redis list`},
		{"", `{"db":0,"key":"a","ttl":-1,"type":"string","value":"v"}{"db":1,"key":"a","ttl":-1,"type":"string","value":"v"}`, "one database at a time"},
		{"", `{"db":0,"key":"a","ttl":-1,"type":"string","value":"text","size":9}`, "does not have the given size"},
		{"", `{"header":{"cluster_id":1},"kvs":[{"key":"YQ==","value":"Yg==","lease":7}]}`, `key "a" has a lease`},
		{"", `{"header":{"cluster_id":1},"kvs":[{"key":"YQ=="},{"key":"Yg=="}],"count":2}`, "--format etcd treats missing values as empty"},
		{"", `{"header":{"cluster_id":1},"count":2}`, "as with --count-only"},
		{"", `{"header":{"cluster_id":1},"kvs":[{"key":"/w==","value":"Yg=="}]}`, `is not UTF-8 text`},
		{"", `[{"Key":"a","Flags":0,"Value":"aGk=","ModifyIndex":3},{"key":"b","value":"aGk="}]`, "got an object of the format ndjson, want the format consul"},
		{"", `"hello, \"world\"","5",NULL` + "\n", "as redis-cli --csv mget prints them, have no keys"},
		{"", "a,1\nb,2\n", "a table without a header"},
		{"", "a,1\nkey,value\nb,2\n", "line 1: a row with several cells above the header"},
		{"", "key,value,note\na,1,x\n", `the column "note" of the header`},
		{"", "key, value\na,  1\n", `line 2: blanks around the value of "a"`},
		{"", "key ,value\na, 1\n", `line 2: blanks around the value of "a"`},
		{"", "key,value\na , 1\n", `line 2: blanks around the key "a "`},
		{"", "key,value\na, \"1\"\n", "a blank before the '\"'"},
		{"", "key,value\na\x00,1\n", "a control character in the key"},
		{"", "key,value\n1.23457E+11,1\n", "a spreadsheet has shortened"},
		{"", "key,value\na,#REF!\n", "a formula that failed"},
		{"", "key,key,value\n", `the column "key" of the header is a duplicate`},
		{"", "key,value\na,1,5\n", "line 2: the row has 3 cells and the header has 2"},
		{"", ",key,value\nx,a,1\n", `line 2: "x" in column 1, which has no name`},
		{"", "key,value,manykv_encoding\na,1,gzip\n", `line 2: key "a": "manykv_encoding" has "gzip"`},
		{"", "key,value,manykv_encoding\na,1,json\n", `got "1", want JSON that begins with '"'`},
		{"", "key,value,manykv_encoding\na,{}x,hash\n", `want JSON that begins with '{'`},
		{"", `{"t":{"type":"string","value":"x","ttl":600.0}}`, "as redis-dump-load writes it"},
		{"", "key,value\na\n", `line 2: no cell for the value of "a"`},
		{"", "key,value\n,5\n", "line 2: a value without a key"},
		{"", "key,value\na,1\nkey,value\nb,2\n", "line 3: a second header"},
		{"", "key,value\na,\"1\n2\n", `line 2: a cell that begins with '"' is not closed`},
		{"", "key,value\na,\"b\\\"c\"\n", `in a cell is written ""`},
		{"", "key,value\nb,caf\xe9\n", "line 2: not UTF-8"},
		{"", "key,value\nb,caf\xe9", "line 2: not UTF-8"},
		{CSV, "a,1\n", "a table without a header, or with the columns a, 1: want key and value"},
		{CSV, "a\n", "a table without a header"},
		{"", "id;name;city\n1;Ana;Lima\n", "line 1: columns id, name, city: want key and value, or --key-column NAME"},
		{"", "key;name;city\n1;Ana;Lima\n", "line 1: columns key, name, city: want key and value, or --key-column NAME"},
		{"", "People, all;;\n;;\nid;name;\"city, country\"\n1;1,5;2,5\n", `line 3: columns id, name, "city, country": want`},
		{"", "A=1\nkey,value\n", "choose with --format csv or --format env"},
		{"", "A=1\nB 2\n", `line 2: got "B 2", want NAME=VALUE`},
		{"", "A=x$HOME\n", "line 1: A: some programs expand '$'"},
		{"", "url=http\\://x\n", "line 1: url: programs interpret a backslash outside quotes differently"},
		{"", "A=\x1b[1m\n", "line 1: a control character"},
		{"", "A=\"x\n\n", "line 1: A: the quote is not closed"},
		{"", "A=\"\\x\"\n", "a backslash in double quotes"},
		{"", "A='x'y\n", "after the closing quote"},
		{"", "A=`x`\n", "quotation mark"},
		{"", "a.b=\"x\"\n", "line 1: a.b: a .properties file and a .env file differ in quotes, blanks at the end and '#' after a blank: choose with --format properties or --format env"},
		{"", "a.b=1\nc.d=x # y\n", "line 2: c.d: a .properties file and a .env file differ"},
		{"", "a.b=1\nc.d=x \n", "line 2: c.d: a .properties file and a .env file differ"},
		{"", "a.b=1\nc 2\n", `line 2: got "c 2", want NAME=VALUE; with --format properties a blank`},
		{"", "a.b=1\n[c]\nd=2\n", `line 2: got "[c]", which looks like a section of an INI file`},
		{"", "a.b=C:\\data\n", `line 1: a.b: a backslash that has no meaning: a literal one is written \\`},
		{"", "a.b\\c=1\n", `line 1: a.b\c: a backslash that has no meaning`},
		{"", "a.b=\\ud83d\n", `want \u with the four hexadecimal digits`},
		{"", "a.b=\x1b[1m\n", "line 1: a control character"},
		{"", "a.b=caf\xe9\n", "line 1: not UTF-8"},
		{"", "a.b=1\nkey,value\n", "choose with --format csv or --format properties"},
		{Properties, "=1\n", "line 1: a value without a name"},
		{"", "# settings\n\nname: shop\n", `line 3: got "name: shop", want JSON like`},
		{"", "nonsense\n", `line 1: got "nonsense", want JSON like`},
		{"", "caf\xe9 cr\xe8me\n", "line 1: not UTF-8"},
		{"", "PK\x03\x04....", "a workbook can be saved as CSV"},
		{"", "\xff\xfe\x00\x00a\x00\x00\x00", "UTF-32"},
		{"", string(utf16Of("a=1\n", false)), "UTF-16 without a byte order mark"},
		{"", string(utf16Of("a=1\n", true)), "UTF-16 without a byte order mark"},
		{"", "\xff\xfe{\x00\x00\xd8", "an incomplete character in UTF-16"},
		{"", "\x1f\x8b\x08\x00\x00\x00\x00\x00\x00\xff", "truncated"},
	} {
		if got, err := readAll(c.text, c.format); err == nil || !strings.Contains(err.Error()+"\n", c.says) {
			t.Errorf("%.200s: got %q, %v, want an error that says %q", c.text, got, err, c.says)
		}
	}
}

func TestALineOfItsOwnHasAnOffset(t *testing.T) {
	text := "\ufeff{\"key\":\"a\",\"value\":\"1\"} \r\n\n{\"key\":\"b\",\"value\":\"2\"}\nnonsense"
	offset, line := int64(0), 0
	for record, err := range Pairs(strings.NewReader(text), Options{}) {
		if err != nil {
			break
		}
		offset, line = record.Offset, record.Line
	}
	if text[offset:] != "nonsense" || line != 3 {
		t.Fatalf("got byte %d, line %d, want where the nonsense begins, after line 3", offset, line)
	}
	for record := range Pairs(bytes.NewReader(encodings["gzip"](t, text)), Options{}) {
		if record.Offset != 0 {
			t.Errorf("got byte %d of a compressed file, want 0", record.Offset)
		}
	}
}

func TestReadingStopsWhenTheCallerDoes(t *testing.T) {
	for _, s := range samples {
		for record, err := range Pairs(strings.NewReader(s.text), Options{}) {
			if err != nil || record.Line == 0 {
				t.Errorf("%s: got %+v, %v", s.name, record, err)
			}
			break
		}
	}
}

func TestAnInputThatBreaksIsAnError(t *testing.T) {
	broken := errors.New("broken")
	for _, s := range samples {
		for cut := range len(s.text) {
			var got error
			for _, err := range Pairs(io.MultiReader(strings.NewReader(s.text[:cut]), iotest.ErrReader(broken)), Options{Format: s.format}) {
				got = err
			}
			if !errors.Is(got, broken) {
				t.Errorf("%s, after %d bytes: got %v, want %v", s.name, cut, got, broken)
				break
			}
		}
	}
}

// TestSmallReadsMakeNoDifference: pipes return short reads.
func TestSmallReadsMakeNoDifference(t *testing.T) {
	for _, s := range samples {
		var got []string
		for record, err := range Pairs(iotest.OneByteReader(strings.NewReader(s.text)), Options{}) {
			if err != nil {
				t.Errorf("%s: %v", s.name, err)
			}
			got = append(got, fmt.Sprintf("%d %s=%s", record.Line, record.Key, record.Value))
		}
		if strings.Join(got, "|") != s.want {
			t.Errorf("%s: got %q, want %q", s.name, got, s.want)
		}
	}
}

func TestWhatHasMetadataIsKnown(t *testing.T) {
	for text, want := range map[string]bool{
		`{"key":"k","value":"v","metadata":{"n":1}}`:            true,
		`{"key":"k","value":"v","metadata":null}`:               false,
		`{"Key":"k","Flags":42,"Value":"aGk=","ModifyIndex":3}`: true,
		`{"Key":"k","Flags":0,"Value":"aGk=","ModifyIndex":3}`:  false,
		`{"flags":42}`: false, // a key
	} {
		for record, err := range Pairs(strings.NewReader(text), Options{Accept: []Sign{Lossy}}) {
			if err != nil || record.Metadata != want {
				t.Errorf("%s: got %v, %v, want %v", text, record.Metadata, err, want)
			}
		}
	}
}

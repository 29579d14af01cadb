package records

import (
	"fmt"
	"strings"
	"testing"
)

// refused has files that are refused with some flags, the flag that the error names, and the pairs with that flag.
var refused = []struct{ name, text, flags, advice, want string }{
	{"an early short row", "id,a,b\n1,x\n2,y,z\n", "--key-column id", "--accept truncated", `1={"a":"x","b":""}|2={"a":"y","b":"z"}|`},
	{"a short row after a gap", "key,value,ttl\na,1,\nb,2\n", "", "--accept truncated", "a=1|b=2|"},
	{"a last row that is cut before its value", "key,value\na,1\nb", "", "--accept truncated", "a=1|"},
	{"a last row that is cut before its key", "value,ttl,key\n1,,a\n2,", "", "--accept truncated", "a=1|"},
	{"a cut export", "key,value,expires,manykv_encoding\na,1,,\nb,AP", "", "--accept truncated", "a=1|"},
	{"a long row", "key,value\na,1\nb,2,5\nc,3\n", "", "--accept skipped", "a=1|c=3|"},
	{"a long row whose last cell is empty", "id,a,b\n1,x,y\n2,x,x,\n", "--key-column id --value-column b", "--accept suspect-cells", "1=y|2=x|"},
	{"a footnote", "key,value\na,1\n(1 row)\n", "", "--accept skipped", "a=1|"},
	{"no key", "mail,name\na@x,Ann\n,Bob\n\\N,Cy\n", "--key-column mail", "--accept skipped", `a@x={"name":"Ann"}|`},
	{"null as a value", "key\tvalue\na\t\\N\nb\t2\n", "", "--accept skipped", "b=2|"},
	{"joined files", "key,value\na,1\n\ufeff\"key\",value\nb,2\n", "", "--accept skipped", "a=1|b=2|"},
	{"joined files of pandas", ",n\na,1\n,n\nb,2\n", "--key-column '#1' --value-column n", "--accept skipped", "a=1|b=2|"},
	{"a pair like a header", "key,value\nvalue,key\n", "", "--accept suspect-cells", "value=key|"},
	{"a row above the header", "Saved,today\nkey,value\na,1\n", "", "--accept skipped", "a=1|"},
	{"a column twice", "id,a,a\n1,x,y\n", "--key-column id", "--accept skipped", `1={"a":"x"}|`},
	{"another column", "key,value,note\na,1,x\n", "", "--value-column value", "a=1|"},
	{"a last column without a name", "key,value,\na,1,x\n", "", "--accept skipped", "a=1|"},
	{"blanks around a key", "key,value\na ,1\n", "", "--accept suspect-cells", "a =1|"},
	{"a shortened key", "key,value\n1E+11,1\n", "", "--accept suspect-cells", "1E+11=1|"},
	{"a failed formula", "key,value\na,#N/A\n", "", "--accept suspect-cells", "a=#N/A|"},
	{"a control character", "key,value\na,\x1b[1m\n", "", "--accept suspect-cells", "a=\x1b[1m|"},
	{"an aligned table", "key ,value\na,1 \n", "", "--accept suspect-cells", "a=1 |"},

	{"a single column", "name\na\n", "--key-column name", "--value-column NAME", "a=a|"},
	{"Excel's CSV on Windows", "key;value\ncaf\xe9;5 \x80\n", "", "--encoding windows-1252", "café=5 €|"},

	{"R's row numbers", "\"id\",\"name\"\n\"1\",\"p1\",\"Tea\"\n", "--key-column id", "--row-names", `p1={"name":"Tea"}|`},
	{"R's row names", "mpg\tcyl\nFiat\t32\t4\n", "--key-column '#1'", "--row-names", `Fiat={"mpg":"32","cyl":"4"}|`},
	{"R's spaces", "\"mpg\" \"cyl\"\n\"Fiat 128\" 32 4\n", "--row-names --key-column '#1'", "--separator ' '", `Fiat 128={"mpg":"32","cyl":"4"}|`},
	{"the index of pandas", ",mpg\nFiat,32\n", "", "--key-column '#1'", `Fiat={"mpg":"32"}|`},
	{"psql -A", "key|value\na|1,5\n", "", "--separator '|'", "a=1,5|"},
	{"COPY without a header", "a\t1\nb\t2\n", "", "--columns key,value", "a=1|b=2|"},
	{"two possible separators", "a\tDoe, J\n", "--columns key,value", `--separator '\t'`, "a=Doe, J|"},
	{
		"the escapes of COPY", "id\ta\tb\n1\tx\\ty\\nC:\\\\\t\\N\n2\t\"q\" é\\\tz\t\\\\N\n", "--key-column id", "--quotes backslash",
		`1={"a":"x\ty\nC:\\","b":null}|2={"a":"\"q\" é\tz","b":"\\N"}|`,
	},
	{"a path that may have escapes", "key\tvalue\na\tC:\\temp\n", "", "--quotes csv", `a=C:\temp|`},
	{"a path that has none", "key\tvalue\na\tC:\\data\n", "--quotes backslash", "--quotes literal", `a=C:\data|`},

	{"a ttl that is a date", "key,value,ttl\na,1,1999999999\n", "", "--expiry-as date", "a=1|"},
	{"an expiry without a zone", "key,value,expires\na,1,2030-01-01\n", "", "--no-expiry", "a=1|"},

	{"lines of memcached", `{"key":"a","value":"blue","flags":0}`, "", "--value-column value", "a=blue|"},
	{"an array of memcached", `[{"key":"a","value":"blue","flags":0}]`, "", "--value-column value", "a=blue|"},
	{"Consul after jq", `[{"key":"a","value":"aGk=","flags":0}]`, "", "--format consul", "a=hi|"},
	{"DNS records", `{"key":"www","type":"A","ttl":300,"value":"10.0.0.1"}`, "", "--value-column value", "www=10.0.0.1|"},
	{"a number as a key", `{"key":7,"value":"x"}`, "", "--value-column value", "7=x|"},
	{"null in pairs", `{"key":"a","value":null} {"key":null,"value":1} {"key":"b"} {"key":"c","value":3}`, "", "--accept skipped", "c=3|"},
	{"null in an object", `{"a":null,"b":2}`, "", "--accept skipped", "b=2|"},
	{"missing fields", `[{"n":1},{"id":null,"n":1},{"id":1},{"id":2,"n":null},{"id":3,"n":4}]`, "--key-column id --value-column n", "--accept skipped", "3=4|"},
	{"a Redis list", `{"key":"l","ttl":-1,"type":"list","value":[]} {"key":"a","ttl":-1,"type":"string","value":"1"}`, "", "--accept skipped", "a=1|"},
	{"a lease", `{"header":{"cluster_id":1},"kvs":[{"key":"bA==","lease":7},{"key":"YQ==","value":"MQ=="}]}`, "", "--accept skipped", "a=1|"},
}

// optionsOf returns the options that flags stand for.
func optionsOf(t testing.TB, flags string) (o Options) {
	for _, flag := range strings.Split(flags, "--")[1:] {
		name, value, _ := strings.Cut(strings.TrimSpace(flag), " ")
		value = strings.Trim(value, "'")
		var err error
		switch name {
		case "key-column":
			o.KeyColumn = value
		case "value-column":
			o.ValueColumn = value
		case "columns":
			o.Columns = strings.Split(value, ",")
		case "row-names":
			o.RowNames = true
		case "no-expiry":
			o.IgnoreExpiry = true
		case "separator":
			o.Separator, err = ParseSeparator(value)
		case "encoding":
			o.Encoding, err = ParseEncoding(value)
		case "quotes":
			o.Quotes, err = ParseQuotes(value)
		case "format":
			o.Format, err = ParseFormat(value)
		case "expiry-as":
			o.ExpiryAs, err = ParseExpiryAs(value)
		case "accept":
			o.Accept, err = ParseSigns(value)
		default:
			t.Fatalf("unknown flag %q", name)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	return o
}

func TestARefusalNamesAFlagThatWorks(t *testing.T) {
	for _, c := range refused {
		if got, _, err := pairsOf(strings.NewReader(c.text), optionsOf(t, c.flags)); !strings.Contains(fmt.Sprint(err), c.advice) {
			t.Errorf("%s: got %q, %v, want an error that names %s", c.name, got, err, c.advice)
		}
		if got, _, err := pairsOf(strings.NewReader(c.text), optionsOf(t, c.flags+" "+c.advice)); got != c.want || err != nil {
			t.Errorf("%s, with %s: got %q, %v, want %q", c.name, c.advice, got, err, c.want)
		}
	}
}

func TestAByteOrderMarkOverridesTheEncoding(t *testing.T) {
	if got, err := first("\ufeffkey,value\na,é\n", optionsOf(t, "--encoding iso-8859-1")); string(got.Value) != "é" || err != nil {
		t.Errorf("got %q, %v, want é", got.Value, err)
	}
}

func TestOmittedRowsAreReported(t *testing.T) {
	var warnings []string
	o := Options{Accept: []Sign{Skipped}, Warn: func(text string) { warnings = append(warnings, text) }}
	if _, err := readWith("key,value\n"+strings.Repeat(",1\n", 25), o); err != nil || len(warnings) != maxOmissionWarnings+1 {
		t.Fatalf("got %q, %v, want the first rows and a total", warnings, err)
	}
	if warnings[0] != "left out: line 2: a value without a key" || warnings[maxOmissionWarnings] != "left out 25 records in all" {
		t.Errorf("got %q, want line 2 first, and 25 records last", warnings)
	}
}

func TestSkippingLongRowsLetsNoShiftedRowPass(t *testing.T) {
	got, _, err := pairsOf(strings.NewReader("id,name\n1,p1,Tea\n2,p2,\n"), optionsOf(t, "--key-column id --accept skipped"))
	if got != "" || err == nil {
		t.Errorf("got %q, %v, want no pairs and an error", got, err)
	}
}

func TestATypedRowWithoutAKeyOrValueCanBeLeftOut(t *testing.T) {
	text := Cell{TextCell, []byte("a")}
	for _, cells := range [][]Cell{{{}, text}, {text, {}}} {
		rows, _ := NewRows([]string{"key", "value"}, Options{})
		if _, _, err := rows.Record(1, cells); !strings.HasSuffix(fmt.Sprint(err), "--accept skipped") {
			t.Errorf("%v: got %v, want an error that names the flag", cells, err)
		}

		rows, _ = NewRows([]string{"key", "value"}, Options{Accept: []Sign{Skipped}})
		if _, ok, err := rows.Record(1, cells); ok || err != nil {
			t.Errorf("%v, accepted: got %t, %v, want no pair and no error", cells, ok, err)
		}
	}
}

func TestAnOpenQuoteMayBeACut(t *testing.T) {
	_, _, err := pairsOf(strings.NewReader("key,value\na,\"x, y"), Options{})
	if says := fmt.Sprint(err); !strings.HasPrefix(says, "line 2: ") || !strings.Contains(says, "may be truncated") {
		t.Errorf("got %v, want a file that may be truncated in line 2", err)
	}
}

// FuzzAdvisedOptions: with any of these options, reading ends, and each pair has a line of the file.
func FuzzAdvisedOptions(f *testing.F) {
	for i, c := range refused {
		f.Add(c.text, uint8(i), uint8(i))
	}
	f.Fuzz(func(t *testing.T, text string, flags, advice uint8) {
		o := optionsOf(t, refused[int(flags)%len(refused)].flags+" "+refused[int(advice)%len(refused)].advice)
		for record, err := range Pairs(strings.NewReader(text), o) {
			if err == nil && (record.Line < 1 || record.Line > len(text)+1) {
				t.Fatalf("%q: got %+v", text, record)
			}
		}
	})
}

// FuzzEscapes: a value survives the way in which PostgreSQL's COPY writes it.
func FuzzEscapes(f *testing.F) {
	for _, value := range []string{"", `\N`, "\"a\"\t\\\r\n", `é\`} {
		f.Add(value)
	}
	escape := strings.NewReplacer(`\`, `\\`, "\t", `\t`, "\n", `\n`, "\r", `\r`)
	f.Fuzz(func(t *testing.T, value string) {
		value = strings.ToValidUTF8(value, "")
		o := optionsOf(t, `--columns key,value --separator \t --quotes backslash --accept suspect-cells`)
		if got, err := first("some key\t"+escape.Replace(value)+"\n", o); err != nil || string(got.Value) != value {
			t.Fatalf("got %q, %v, want %q", got.Value, err, value)
		}
	})
}

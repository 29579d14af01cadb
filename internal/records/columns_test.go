package records

import (
	"fmt"
	"strings"
	"testing"
)

// people is a table as a spreadsheet saves it.
const people = "id;name;city\n1;Ana;Lima\n2;\"Ben \"\"B\"\" <b>\";\n3;Cy;\"São\nPaulo\"\n"

// chosen are files whose columns the caller names.
var chosen = []struct {
	name       string
	key, value string
	text       string
	want       string // lines of readAll
	says       string // or the error
}{
	{"a key", "id", "", people, `2 1={"name":"Ana","city":"Lima"}|3 2={"name":"Ben \"B\" <b>","city":""}|4 3={"name":"Cy","city":"São\nPaulo"}`, ""},
	{"a key in the middle", "name", "", "n,name,x\n007,a,1.50\n", `2 a={"n":"007","x":"1.50"}`, ""},
	{"key and value", " ID ", "NAME", "Id ,name,name 2\n1,Ana,x\n", "2 1=Ana", ""},
	{"a value alone", "", "city", "key\tname\tcity\n1\tAna\tLima\n", "2 1=Lima", ""},
	{"a value like the key", "id", "id", people, "2 1=1|3 2=2|4 3=3", ""},
	{"bytes", "id", "value_base64", "id,value_base64,x\na,/wA=,1\n", "2 a=\xff\x00", ""},
	{"names of pairs as any others", "id", "", "id,key,value\n1,a,b\n", `2 1={"key":"a","value":"b"}`, ""},
	{"rows above the header", "id", "", "People;2026;\n\nid;name;\n1;Ana;\n", `4 1={"name":"Ana"}`, ""},
	{"row numbers without a name", "id", "", ",id,name\n0,a,Ana\n1,b,Ben\n", `2 a={"name":"Ana"}|3 b={"name":"Ben"}`, ""},
	{"names that differ in case", "id", "", "id,name,Name,ID\n1,a,b,2\n", `2 1={"name":"a","Name":"b","ID":"2"}`, ""},
	{"fields that differ in case", "ID", "", `{"id":1,"ID":2}`, `1 2={"id":1}`, ""},
	{"a column without a name", "#1", "", ",mpg\nFiat,32\n", `2 Fiat={"mpg":"32"}`, ""},
	{"null of databases", "id", "", "id\ta\n1\t\\N\n", `2 1={"a":null}`, ""},
	{"the same text in quotes", "id", "", "id,a\n1,\"\\N\"\n", `2 1={"a":"\\N"}`, ""},
	{"a separator after each row", "id", "a", "id,a\n1,x,\n2,y,\n", "2 1=x|3 2=y", ""},
	{"a formula that failed in an ignored column", "id", "b", "id,a,b\n1,#N/A,2\n", "2 1=2", ""},
	{"IDs of MongoDB", "_id", "", `{"_id":{"$oid":"65a1"},"n":1} {"_id":{"$numberLong":"-7"}}`, `1 65a1={"n":1}|1 -7={}`, ""},
	{"bytes of Workers KV", "", "value", `{"key":"a","value":"/wA=","base64":true} {"key":"b","value":"/wA=","base64":false}`, "1 a=\xff\x00|1 b=/wA=", ""},
	{"an export", "key", "value", "key,value,expires,manykv_encoding\na,/wA=,,base64\n", "2 a=\xff\x00", ""},
	{"a cell like the key's name", "id", "", "id,name\n1,id\n", `2 1={"name":"id"}`, ""},
	{"columns ignored twice", "id", "name", "id,x,x,name\n1,a,b,Ana\n", "2 1=Ana", ""},
	{"fields", "id", "", "[{\"id\":1,\"name\":\"Ana\"},\n{\"name\":\"Ben \\\"B\\\"\",\"ID\":\"x\",\"n\":[1, null],\"key\":1.0}]",
		`1 1={"name":"Ana"}|2 x={"name":"Ben \"B\"","n":[1,null],"key":1.0}`, ""},
	{"fields, one object a line", "id", "ok", "{\"id\":1,\"ok\":true}\n{\"id\":2,\"ok\":1.50}\n", "1 1=true|2 2=1.50", ""},
	{"a value that is an object or an array", "id", "doc", "{\"id\":\"a\",\"doc\":{\"x\": 1}}\n{\"id\":\"b\",\"doc\":[1]}\n", `1 a={"x":1}|2 b=[1]`, ""},
	{"fields like those of other formats", "key", "", `[{"key":"a","flags":0,"type":"x","ttl":1}]`, `1 a={"flags":0,"type":"x","ttl":1}`, ""},
	{"a key's field alone", "id", "", `{"id":1}`, "1 1={}", ""},
	{"many fields", "id", "f7", `{"id":1` + manyMembers(200) + `}`, "1 1=7", ""},

	{"a formula that failed beside others", "id", "", "id,a,b\n1,#N/A,2\n", "", `line 2: key "1", column "a": #N/A stands for a missing value`},
	{"other columns of an export", "key", "", "key,value,expires,manykv_encoding\na,/wA=,,base64\n", "", "import it without --key-column"},
	{"a key that is another object", "_id", "", `{"_id":{"$oid":"a","n":1}}`, "", "want text, a number"},
	{"an expiry that is none", "id", "name", "id,name,expires\n1,Ana,soon\n", "", `"expires" is "soon", want a time like 2026-12-31T23:59:59Z; --no-expiry ignores it`},
	{"no such key", "idd", "", people, "", "line 1: no column \"idd\"; the columns are id, name, city"},
	{"no such value", "id", "town", people, "", "line 1: no column \"town\"; the columns are id, name, city"},
	{"no column key", "", "name", people, "", `no column "key", and no --key-column NAME; the columns are id, name, city`},
	{"no table", "id", "", "id\n1\n", "", `no table with the column "id" and another one`},
	{"two such columns", "id", "", "id,name,name\n1,a,b\n", "", `the column "name" of the header is a duplicate`},
	{"two such keys", "Id", "name", "id,name,ID\n1,a,b\n", "", `the column "ID" of the header is a duplicate`},
	{"a separator without quotes", "id", "city", "id,name,city\n1,Ana, Maria,Lima\n", "", "line 2: the row has 4 cells and the header has 3"},
	{"the position of a column with a name", "#1", "", "1,Ana\n2,Ben\n", "", `no column "#1"`},
	{"more blanks after separators", "id", "", "id, name\n1,  Ana\n", "", `line 2: blanks around the value of "1"`},
	{"a row of one cell", "id", "", "id,name\n1\n", "", `line 2: no cell for the value of "1"`},
	{"no key in a row", "id", "", "id,name\n,Ana\n", "", "line 2: a value without a key"},
	{"the header again", "id", "", "id,name\n1,Ana\nID,Name\n", "2 1={\"name\":\"Ana\"}", "line 3: a second header"},
	{"no such field", "idd", "", "[\n{\"id\":1,\"name\":\"Ana\"}]", "", `line 2: no field "idd"; the fields are id, name`},
	{"a field that is missing", "id", "name", "[{\"id\":1,\"name\":\"Ana\"},\n{\"id\":2}]", "1 1=Ana", `line 2: no field "name"; the fields are id`},
	{"a key that is an array", "id", "", `{"id":[1]}`, "", `line 1: "id" is [1], want text, a number, true or false`},
	{"a value that is null", "id", "name", `{"id":1,"name":null}`, "", `line 1: "name": null is not a value`},
	{"two such fields", "Id", "", `{"id":1,"ID":2}`, "", `the fields "id" and "ID" have the same name: want one`},
	{"no fields", "id", "", `[{}]`, "", "an object without fields"},
}

func manyMembers(n int) string {
	var b strings.Builder
	for i := range n {
		fmt.Fprintf(&b, `,"f%d":%d`, i, i)
	}
	return b.String()
}

func TestColumnsAreTheNamedOnes(t *testing.T) {
	for _, c := range chosen {
		got, err := readWith(c.text, Options{KeyColumn: c.key, ValueColumn: c.value})
		if strings.Join(got, "|") != c.want || (err == nil) != (c.says == "") || err != nil && !strings.Contains(err.Error(), c.says) {
			t.Errorf("%s: got %q, %v, want %q and an error with %q", c.name, got, err, c.want, c.says)
		}
	}
	for _, f := range []Format{Object, Env, Consul, Etcd, RedisDump, WorkersKV} {
		if _, err := readWith(people, Options{Format: f, KeyColumn: "id"}); err == nil || !strings.Contains(err.Error(), "want csv, parquet or ndjson") {
			t.Errorf("%s: got %v, want the formats that have columns", f, err)
		}
	}
}

// TestWhoReadsKeysIsNotToldOfColumns: commands that read keys have no flags for columns, so errors
// must not mention them.
func TestWhoReadsKeysIsNotToldOfColumns(t *testing.T) {
	for _, text := range []string{people, "key,value,note\n"} {
		for _, err := range Keys(strings.NewReader(text), Options{Format: CSV}) {
			if err == nil || strings.Contains(err.Error(), "-column") {
				t.Errorf("got %v, want an error without the flags", err)
			}
		}
	}
}

package records

import (
	"fmt"
	"strings"
	"testing"
)

func TestNoRecordIsDroppedSilently(t *testing.T) {
	const (
		tsv    = "key\tvalue\n"
		stray  = "a\t\"cut\nb\ttwo\nc\t27\"\n"
		joined = "a=cut\nb\ttwo\nc\t27|"
		etcd   = `{"header":{"cluster_id":1},"kvs":[{"key":"YQ==","value":"MQ=="}],`
		scan   = `{"Items":[{"id":1}],"Count":1}`
	)
	literal, byID := Options{Quotes: LiteralQuotes}, Options{KeyColumn: "id"}
	for _, c := range []struct {
		text        string
		o           Options
		want, fails string
	}{
		{text: tsv + stray, fails: "--quotes csv or --quotes literal"},
		{text: strings.ReplaceAll(tsv+stray, "\n", "\r\n\r\n"), fails: "--quotes csv or"},
		{text: tsv + "\"a\t1\nb\"\t2\n", fails: "--quotes csv or"},
		{text: "id\tx\ty\n1\t\"a\tb\"\n", o: byID, fails: "--quotes csv or"},
		{text: tsv + stray, o: literal, want: `a="cut|b=two|c=27"|`},
		{text: tsv + stray, o: Options{Quotes: CSVQuotes}, want: joined},
		{text: "\"key\"\t\"value\"\n" + stray, want: joined},
		{text: tsv + "a\t\"x\" y\n", fails: "--quotes literal"},
		{text: tsv + "a\t\"x\n", fails: "--quotes literal"},
		{text: tsv + "a\t\"x\"\n", fails: `line 2: "x" needs no quotation marks`},
		{text: tsv + "a\t\"x\"\n", o: Options{Quotes: CSVQuotes}, want: "a=x|"},
		{text: tsv + "a\t\"x\nb\nc\ty\"\n", fails: "joins 3 lines"},
		{text: tsv + "a\t\"x\ny\"\nb\t\"x\ty\"\n", want: "a=x\ny|b=x\ty|"},
		{text: "key,value\na,\"x\nb,y\nc,z\"\n", fails: "joins 3 lines into one row, but may be part of the text: choose with --quotes"},
		{text: "key,value\na,\"x\nb,y\nc,z\"\n", o: Options{Quotes: CSVQuotes}, want: "a=x\nb,y\nc,z|"},
		{text: "id;x;y\n0;a;b\n1;\"Ana;Lima\n2;Ben\";Rome\n", o: byID, want: `0={"x":"a","y":"b"}|`, fails: `line 3: the '"' before`},
		{text: "key, value\na, \"x\nb, y\"\n", fails: "joins 2 lines"},
		{text: "key\tvalue\tmanykv_encoding\na\t\"x\t\nb\ty\"\t\n", want: "a=x\t\nb\ty|"},
		{text: "key\tvalue\tmanykv_encoding\n", o: literal, fails: "without --quotes"},

		{text: "id,x,y\n1,a,b", o: byID, want: `1={"x":"a","y":"b"}|`},
		{text: "key,value,expires,manykv_encoding\na,12", fails: "truncated"},

		{text: etcd + `"more":true,"count":900}`, want: "a=1|", fails: "only 1 of 900 keys"},
		{text: etcd + `"more":true}`, o: Options{Format: Etcd}, want: "a=1|", fails: "incomplete"},
		{text: etcd + `"more":true,"count":2}` + etcd + `"more":false,"count":1}`, want: "a=1|a=1|"},

		{text: scan, fails: "jq '.Items' FILE"},
		{text: scan, o: byID, fails: "jq '.Items' FILE"},
		{text: scan, o: Options{Format: Object}, want: `Items=[{"id":1}]|Count=1|`},
		{text: `{"links":[{}],"hits":{"total":1,"hits":[{"_id":1}]}}`, fails: "jq '.hits.hits' FILE"},
		{text: `{"columns":["a"],"data":[[1]]}`, fails: "jq '.data' FILE"},
		{text: `{"Items":[{"a":"` + strings.Repeat("x", MaxText) + `"}]}`, fails: "jq '.Items' FILE"},
		{text: `{"all users":[{"id":1}]}`, fails: `jq '."all users"' FILE`},
		{text: `{"menu":{"items":[{"id":1}]}}`, fails: "jq '.menu.items' FILE"},
		{text: `{"data":{"a":"1"}}`, fails: "jq '.data' FILE"},
		{text: `{"items":[1],"rows":[],"data":"[{","db":{"n":1}}`, want: `items=[1]|rows=[]|data=[{|db={"n":1}|`},
		{text: `{"key":"a","value":[{"id":1}]}`, want: `a=[{"id":1}]|`},
	} {
		got, warnings, err := pairsOf(strings.NewReader(c.text), c.o)
		if got != c.want {
			t.Errorf("%.200q: got %q, want %q", c.text, got, c.want)
		}
		if warnings != "" {
			t.Errorf("%.200q: got the warnings %q, want none", c.text, warnings)
		}
		if (err == nil) != (c.fails == "") || !strings.Contains(fmt.Sprint(err), c.fails) {
			t.Errorf("%.200q: got the error %v, want %q", c.text, err, c.fails)
		}
	}
}

package records

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

func TestASignIsAnErrorUnlessItIsAccepted(t *testing.T) {
	const page = `{"header":{"cluster_id":1},"kvs":[{"key":"YQ==","value":"MQ=="}]`
	for _, c := range []struct {
		sign             Sign
		key, value, text string
		line             int
		before, accepted string // the pairs before the error, and those if the sign is accepted
	}{
		{Truncated, "", "", "key,value,ttl\na,1,9\nb,2", 3, "a=1|", "a=1|b=2|"},
		{Truncated, "id", "", "id,x,y\n1,a", 2, "", `1={"x":"a","y":""}|`},
		{Truncated, "", "", "key,value,expires,manykv_encoding\na,1,,\nb,2,,", 3, "a=1|", "a=1|b=2|"},
		{Truncated, "", "", "a.b=1\nc.d=2,\\\n", 2, "a.b=1|", "a.b=1|c.d=2,|"},
		{Truncated, "", "", page + `,"count":"2"}`, 1, "a=1|", "a=1|"},
		{Truncated, "", "", page + `,"more":true,"count":2}`, 1, "a=1|", "a=1|"},
		{Truncated, "", "", page + `,"more":true,"count":9}` + "\n" + page + `,"count":1}`, 1, "a=1|a=1|", "a=1|a=1|"},

		{Totals, "", "", "key,value\n1001,5\nSUM,5\n", 3, "1001=5|", "1001=5|SUM=5|"},
		{Totals, "", "", "key,value\na,5\nb,6\nTotal,11\nc,1\n", 4, "a=5|b=6|", "a=5|b=6|Total=11|c=1|"},
		{Totals, "", "", "key;value\na;1.000,5\nb;0,25 €\nSumme;1.000,75\n", 4, "a=1.000,5|b=0,25 €|", "a=1.000,5|b=0,25 €|Summe=1.000,75|"},
		{Totals, "", "", "key;value\na;$1,000\nb;$0.5\nTotal:;$1,000.50\n", 4, "a=$1,000|b=$0.5|", "a=$1,000|b=$0.5|Total:=$1,000.50|"},
		{Totals, "id", "price", "id,name,price\na,x,1\nTotal,,1\n,,\n", 3, "a=1|", "a=1|Total=1|"},
		{Totals, "", "", "key,value\na,1\nb,2\nGesamtergebnis,3\n", 4, "a=1|b=2|", "a=1|b=2|Gesamtergebnis=3|"},
		{Totals, "", "", "key,value\na,¥1\nb,¥2\n合計,¥3\n", 4, "a=¥1|b=¥2|", "a=¥1|b=¥2|合計=¥3|"},
		{Totals, "", "", "key,value\na,1\nb,n/a\nc,2\nTotal (3),3\n", 5, "a=1|b=n/a|c=2|", "a=1|b=n/a|c=2|Total (3)=3|"},
		{Totals, "", "", "key;value\na;1 000,5\nb;2\nTotal général;1 002,5\n", 4, "a=1 000,5|b=2|", "a=1 000,5|b=2|Total général=1 002,5|"},
		{Totals, "id", "price", "name,id,price\nx,a,1\ny,b,2\nTotal,2,3\n", 4, "a=1|b=2|", "a=1|b=2|2=3|"},

		{Totals, "id", "n", ",id,n\n0,1,1\n1,2,1\n2,3,1\nTotal,6,3\n", 5, "1=1|2=1|3=1|", "1=1|2=1|3=1|6=3|"},

		{Skipped, "id", "name", "1,Ana\nid,name\n2,Ben\n", 1, "", "2=Ben|"},
		{Skipped, "id", "", "id,,name\n1,,Ana\n2,y,Ben\n", 3, `1={"name":"Ana"}|`, `1={"name":"Ana"}|2={"name":"Ben"}|`},

		{Lossy, "", "", `{"key":"k","value":"v","metadata":{"n":1}}`, 1, "", "k=v|"},
		{Lossy, "", "", `{"Key":"k","Flags":42,"Value":"aGk=","ModifyIndex":3}`, 1, "", "k=hi|"},
	} {
		o := Options{KeyColumn: c.key, ValueColumn: c.value}
		o.Accept = slices.DeleteFunc(Signs(), func(s Sign) bool { return s == c.sign })
		got, _, err := pairsOf(strings.NewReader(c.text), o)
		says := fmt.Sprint(err)
		if got != c.before || !strings.HasPrefix(says, fmt.Sprintf("line %d: ", c.line)) || !strings.HasSuffix(says, "use --accept "+string(c.sign)) {
			t.Errorf("%q: got %q, %v, want %q and an error for %s in line %d", c.text, got, err, c.before, c.sign, c.line)
		}
		o.Accept = []Sign{c.sign}
		if got, _, err := pairsOf(strings.NewReader(c.text), o); got != c.accepted || err != nil {
			t.Errorf("%q, accepted: got %q, %v, want %q", c.text, got, err, c.accepted)
		}
	}
}

func TestOrdinaryTablesShowNoSign(t *testing.T) {
	for text, want := range map[string]string{
		"id,v\ntotal,9\nused,5\n":                                   "total=9|used=5|",
		"id,v\nused,5\ntotal,5\n":                                   "used=5|total=5|",
		"id,v\nthe,90\n2nd,4\ntotal,7\nsum,3\n":                     "the=90|2nd=4|total=7|sum=3|",
		"id,v,note\nshell,1,x\ntotal,2,\nbp,3,y\n":                  "shell=1|total=2|bp=3|",
		"id,v,note\nshell,1,\ntotal,2,\n":                           "shell=1|total=2|",
		"id,v\na,0\nb,0\ntotal,0\n":                                 "a=0|b=0|total=0|",
		"id,v\na,\"Ana\nMain St, 5\nLima, Peru\"\n":                 "a=Ana\nMain St, 5\nLima, Peru|",
		"id,v,x\na,\"Main St, 5\nLima, Peru\",1\n":                  "a=Main St, 5\nLima, Peru|",
		"id,v\na,\"one\ntwo\nthree\"\n":                             "a=one\ntwo\nthree|",
		"id,v\na,\"[\n\"\"x\"\",1\n\"\"y\"\",2]\"\n":                "a=[\n\"x\",1\n\"y\",2]|",
		"id\tv\na\t\"one\ntwo\"\nb\t\" padded\"\nc\t\"5\"\" pipe\"": "a=one\ntwo|b= padded|c=5\" pipe|",
		"id\tv\tx\na\t\"1\t2\"\t\"one\ntwo\"\n":                     "a=1\t2|",
		"Exported,2026\nid,v,x\na,1,2\n":                            "a=1|",
		"Exported,2026\n\nid,v\na,1\n":                              "a=1|",
		"id,v,x\na,1,\nb,2,3":                                       "a=1|b=2|",
		"id,x,v\n1,Ann,1\n2,Bob,2\n3,Suma,3\n4,Dan,1\n":             "1=1|2=2|3=3|4=1|",
		"id,x,v\na,Ann,1\nb,Bob,2\nc,Suma,3\n":                      "a=1|b=2|c=3|",
	} {
		if got, _, err := pairsOf(strings.NewReader(text), Options{KeyColumn: "id", ValueColumn: "v"}); got != want || err != nil {
			t.Errorf("%q: got %q, %v, want %q", text, got, err, want)
		}
	}
}

func TestOnlyAPairWithoutItsLineBreakIsUnterminated(t *testing.T) {
	for text, want := range map[string]string{
		"key,value\na,1\nb,2":     "b",
		"key\tvalue\ra\t1\rb\t":   "b",
		"key,value\na,1\nb,2\r\n": "",
		"A=1\nB=2":                "B",
		"A=1\nB=2\n":              "",
		"a.b=1\nc.d=2\\\n  3":     "c.d",
		`{"key":"a","value":1}`:   "",
	} {
		for name, file := range inAllEncodings(t, text) {
			got := ""
			for record, err := range Pairs(strings.NewReader(string(file)), Options{}) {
				if err != nil {
					t.Errorf("%q in %s: %v", text, name, err)
				}
				if record.Unterminated {
					got += record.Key
				}
			}
			if got != want {
				t.Errorf("%q in %s: got %q, want %q", text, name, got, want)
			}
		}
	}
}

func TestAnotherEncodingDoesNotHideTheHeader(t *testing.T) {
	for text, line := range map[string]int{"id,Gr\xf6\xdfe\n1,M\n": 1, "Pr\xe9vision;2026\r\n\r\nid;v\r\n1;M\r\n": 1, "Sizes\nid\tGr\xf6\xdfe\n1\tM\n": 2} {
		for _, key := range []string{"", "id", "Größe"} {
			if _, err := readWith(text, Options{KeyColumn: key}); !strings.HasPrefix(fmt.Sprint(err), fmt.Sprintf("line %d: not UTF-8", line)) {
				t.Errorf("%q with the key %q: got %v, want the encoding of line %d", text, key, err, line)
			}
		}
	}
}

func FuzzParseSigns(f *testing.F) {
	for _, list := range []string{"totals", "Lossy, skipped", "", "totals,", "all"} {
		f.Add(list)
	}
	f.Fuzz(func(t *testing.T, list string) {
		signs, err := ParseSigns(list)
		unknown := slices.ContainsFunc(signs, func(s Sign) bool { return !slices.Contains(Signs(), s) })
		if err == nil && (unknown || len(signs) != strings.Count(list, ",")+1) {
			t.Errorf("%q: got %q", list, signs)
		}
	})
}

func TestAShortRowDoesNotHideStrayQuotes(t *testing.T) {
	const text = "id,name,price\n1,\"Bolt,5\n2,Nut\n3,Nail,1\n4,Hook,2\n5,Pipe 5\",6\n"
	o := Options{KeyColumn: "id", ValueColumn: "price"}
	if _, _, err := pairsOf(strings.NewReader(text), o); !strings.Contains(fmt.Sprint(err), "joins 5 lines") {
		t.Errorf("got %v, want an error about 5 joined lines", err)
	}
	o.Quotes, o.Accept = LiteralQuotes, []Sign{Truncated}
	if got, _, err := pairsOf(strings.NewReader(text), o); got != "1=5|2=|3=1|4=2|5=6|" || err != nil {
		t.Errorf("with literal quotes: got %q, %v, want 5 pairs", got, err)
	}
}

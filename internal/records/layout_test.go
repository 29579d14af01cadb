package records

import (
	"strings"
	"testing"
)

func TestNothingIsLeftOutSilently(t *testing.T) {
	for _, c := range []struct {
		o          Options
		text, want string
	}{
		{Options{ValueColumn: "value"}, "key,value,ttl\na,1,5\n", ""},
		{Options{ValueColumn: "ttl"}, "key,ttl\na,soon\n", ""},
		{Options{ValueColumn: "v"}, "key,v,city,expires_at\na,1,x,y\nb,2,x,y\n", "ignoring the columns city, expires_at"},
		{Options{ValueColumn: "v", IgnoreExpiry: true}, "key,v,expires\na,1,soon\n", "ignoring the columns expires"},
		{Options{ValueColumn: "v", IgnoreExpiry: true}, `{"key":"a","v":1,"expires":"soon"}`, "line 1: ignoring the fields expires"},
		{Options{ValueColumn: "v"}, "{\"key\":1,\"v\":1,\"a\":1,\"TTL\":5}\n{\"key\":2,\"v\":1,\"a\":1,\"b\":1}", "line 1: ignoring the fields a|line 2: ignoring the fields b"},
		{Options{KeyColumn: "id"}, "id,ttl\na,5\n", `"ttl" becomes a part of each value and sets no expiry; with --value-column it does`},
		{Options{KeyColumn: "id"}, `{"id":1,"ttl":5} {"id":2,"ttl":5}`, `"ttl" becomes a part of each value and sets no expiry; with --value-column it does`},
		{Options{KeyColumn: "id"}, "People,2026\n\nid,name\n2,Ben\n", "line 1: ignoring a row above the header"},
		{Options{KeyColumn: "id", ValueColumn: "name"}, "id,,name\n1,x,Ana\n2,y,Ben\n", "line 2: ignoring column 2, which has no name"},
		{Options{}, ",key,value\n0,a,1\n1,b,2\n", "line 2: ignoring column 1, which has no name"},
		{Options{IgnoreExpiry: true}, "key,value,ttl\na,1,\nb,2,5\nc,3,5\n", "line 3: ignoring the expiry of this pair and of any later ones"},
		{Options{}, "key,value\nused,5\ntotal,9\n", ""},
	} {
		var warnings []string
		c.o.Warn = func(text string) { warnings = append(warnings, text) }
		if _, err := readWith(c.text, c.o); err != nil || strings.Join(warnings, "|") != c.want {
			t.Errorf("%q: got %q, %v, want %q", c.text, warnings, err, c.want)
		}
	}
}

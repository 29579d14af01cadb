package records

import (
	"strings"
	"testing"
)

func TestAMalformedPairIsNoKey(t *testing.T) {
	for _, line := range []string{
		`{"key": "a b", "value": "1"`, `{"key":"a" "value":"1"}`, `{"key":"a","value":"1"},`, ` {"value":"1","key":"a"}}`,
		`{'key': 'a'}`, `[{"Key":"a"},]`, `["a","b"`, `{"ke`,
	} {
		for text, want := range map[string]string{line: "line 1: ", "a\n" + line: "line 2: "} {
			if got, err := listed(text); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("the list %q: got %q, %v, want an error in %q", text, got, err, want)
			}
			if got, err := keysOfElements(strings.NewReader(text)); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("the batch %q: got %q, %v, want an error in %q", text, got, err, want)
			}
		}
		if got, err := listed(KeyLine(line)); err != nil || got != line {
			t.Errorf("the key %q: got %q, %v", line, got, err)
		}
	}
	for _, key := range []string{`{"id":1}name`, `{key:1}name`, `{"key"}name`, `[1`, `["a"]x`} {
		if got, err := listed(key); err != nil || got != key {
			t.Errorf("the key %q: got %q, %v", key, got, err)
		}
	}
}

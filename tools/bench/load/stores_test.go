package main

import (
	"testing"

	"github.com/manykv/manykv/kv"
)

func TestWrongAnswersAreNoticed(t *testing.T) {
	a, b := &kv.Pair{Value: []byte("a and more")}, &kv.Pair{Value: []byte("b and more")}
	keys := []string{"a", "b"}
	if err := checkAnswer([]*kv.Pair{a, b}, keys); err != nil {
		t.Error(err)
	}
	for name, got := range map[string][]*kv.Pair{"swapped": {b, a}, "missing": {a, nil}, "short": {a}} {
		if checkAnswer(got, keys) == nil {
			t.Errorf("got no error for a %s answer", name)
		}
	}
}

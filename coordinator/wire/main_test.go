package wire

import (
	"encoding/hex"
	"strings"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/sharding"
)

// golden converts hex with blanks to bytes.
func golden(t testing.TB, text string) []byte {
	t.Helper()
	b, err := hex.DecodeString(strings.Join(strings.Fields(text), ""))
	if err != nil {
		t.Fatalf("golden bytes %q: %v", text, err)
	}
	return b
}

// foundMap returns the map in goldenMap.
func foundMap(t testing.TB) *sharding.Map {
	t.Helper()
	m, err := sharding.Found(1, []sharding.Node{{ID: "n1", Addr: "host:1"}}, 1, 1)
	testkit.Must(t, err)
	m.Epoch = 2
	return m
}

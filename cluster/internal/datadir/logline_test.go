package datadir

import (
	"bytes"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

// goldenLines are entries with the lines that DumpLog prints for them.
var goldenLines = []struct {
	name   string
	entry  raft.Log
	values bool
	want   string
}{
	{"set", raft.Log{Index: 7, Term: 2, Extensions: []byte{0, 0, 0, 0, 0, 0, 0, 9}, Data: codec.AppendSet(nil, codec.Origin{Client: 3, Seq: 4, Acked: 2, Entry: 1}, 5,
		[]kv.Pair{{Key: "k", Value: []byte("a value of many bytes")}, {Key: "\xff", Value: nil}})}, false,
		`{"shard":0,"generation":0,"index":7,"term":2,"committed":false,"time":9,"kind":"set","bytes":66,"origin":{"client":3,"seq":4,"acked":2,"entry":1},"bucket":5,` +
			`"pairs":[{"key":"k","value":{"bytes":21,"xxhash64":"040f3281828e06bd","begins_hex":"612076616c7565206f66206d616e7920"}},` +
			`{"key_base64":"/w==","value":{"bytes":0,"xxhash64":"ef46db3751d8e999"}}]}`},
	{"values", raft.Log{Index: 8, Term: 2, Data: codec.AppendSwap(nil, codec.Origin{}, 5, 17, kv.Pair{Key: "k", Value: []byte{0, 255}})}, true,
		`{"shard":0,"generation":0,"index":8,"term":2,"committed":false,"kind":"swap","bytes":51,"origin":{"client":0,"seq":0,"acked":0,"entry":0},"bucket":5,"version":17,` +
			`"pairs":[{"key":"k","value":{"bytes":2,"xxhash64":"e0d97d9a03131d7d","base64":"AP8="}}]}`},
	{"delete", raft.Log{Index: 9, Term: 2, Data: codec.AppendDelete(nil, codec.Origin{}, 5, []string{"<k>"})}, false,
		`{"shard":0,"generation":0,"index":9,"term":2,"committed":false,"kind":"delete","bytes":43,"origin":{"client":0,"seq":0,"acked":0,"entry":0},"bucket":5,"pairs":[{"key":"<k>"}]}`},
	{"increment", raft.Log{Index: 10, Term: 2, Data: codec.AppendIncrement(nil, codec.Origin{}, 5, "k", -3)}, false,
		`{"shard":0,"generation":0,"index":10,"term":2,"committed":false,"kind":"increment","bytes":48,"origin":{"client":0,"seq":0,"acked":0,"entry":0},"bucket":5,"delta":-3,"pairs":[{"key":"k"}]}`},
	{"bundle", raft.Log{Index: 10, Term: 2, Data: codec.AppendBundle(nil, [][]byte{
		codec.AppendDelete(nil, codec.Origin{}, 5, []string{"a"}), codec.AppendDelete(nil, codec.Origin{}, 6, []string{"b"}),
	})}, false,
		`{"shard":0,"generation":0,"index":10,"term":2,"committed":false,"kind":"delete","bytes":41,"command":1,"commands":2,` +
			`"origin":{"client":0,"seq":0,"acked":0,"entry":0},"bucket":5,"pairs":[{"key":"a"}]}` + "\n" +
			`{"shard":0,"generation":0,"index":10,"term":2,"committed":false,"kind":"delete","bytes":41,"command":2,"commands":2,` +
			`"origin":{"client":0,"seq":0,"acked":0,"entry":0},"bucket":6,"pairs":[{"key":"b"}]}`},
	{"half a bundle", raft.Log{Index: 1, Term: 2, Data: codec.AppendHeader(nil, codec.KindBundle)}, false,
		`{"shard":0,"generation":0,"index":1,"term":2,"committed":false,"kind":"bundle","bytes":2,"error":"`},
	{"lead", raft.Log{Index: 1, Term: 2, Data: codec.AppendLead(nil, 0, 9)}, false,
		`{"shard":0,"generation":0,"index":1,"term":2,"committed":false,"kind":"lead","bytes":6}`},
	{"catalogue", raft.Log{Index: 1, Term: 2, Data: codec.AppendHeader(nil, codec.KindNewClient)}, false,
		`{"shard":0,"generation":0,"index":1,"term":2,"committed":false,"kind":"new-client","bytes":2}`},
	{"raft's own", raft.Log{Index: 1, Term: 2, Type: raft.LogNoop}, false,
		`{"shard":0,"generation":0,"index":1,"term":2,"committed":false,"kind":"raft:LogNoop","bytes":0}`},
	{"a set for a time", raft.Log{Index: 1, Term: 2, Data: codec.AppendSetFor(nil, codec.Origin{}, 7, time.Minute, nil)}, false,
		`{"shard":0,"generation":0,"index":1,"term":2,"committed":false,"kind":"set-for","bytes":47,"origin":{"client":0,"seq":0,"acked":0,"entry":0},"bucket":7,"ttl":"1m0s"}`},
	{"a change", raft.Log{Index: 1, Term: 2, Data: codec.AppendChange(nil, codec.Origin{}, 7, []kv.Change{
		{Key: "a", Check: true, Version: 3, Do: kv.ChangeSet, TTL: kv.KeepTTL}, {Key: "b", Do: kv.ChangeDelete},
	})}, false,
		`{"shard":0,"generation":0,"index":1,"term":2,"committed":false,"kind":"change","bytes":62,"origin":{"client":0,"seq":0,"acked":0,"entry":0},"bucket":7,` +
			`"pairs":[{"key":"a","value":{"bytes":0,"xxhash64":"ef46db3751d8e999"},"do":"set","version":3,"ttl":"kept"},{"key":"b","do":"delete"}]}`},
	{"a kind of later", raft.Log{Index: 1, Term: 2, Data: []byte{codec.CommandVersion, 99}}, false,
		`{"shard":0,"generation":0,"index":1,"term":2,"committed":false,"kind":"kind 99","bytes":2}`},
	{"cut short", raft.Log{Index: 1, Term: 2, Data: codec.AppendHeader(nil, codec.KindSet)}, false,
		`{"shard":0,"generation":0,"index":1,"term":2,"committed":false,"kind":"set","bytes":2,"error":"`},
	{"nothing", raft.Log{Index: 1, Term: 2}, false,
		`{"shard":0,"generation":0,"index":1,"term":2,"committed":false,"kind":"unreadable","bytes":0,"error":"`},
}

func TestEntriesAreDumpedAsDocumented(t *testing.T) {
	for _, g := range goldenLines {
		var out bytes.Buffer
		lines := json.NewEncoder(&out)
		lines.SetEscapeHTML(false)
		for _, line := range LogLines(&g.entry, g.values) {
			testkit.Must(t, lines.Encode(line))
		}
		if got := out.String(); !strings.HasPrefix(got, g.want) || !strings.HasSuffix(g.want, `"error":"`) && got != g.want+"\n" {
			t.Errorf("%s: got\n%s\nwant\n%s", g.name, got, g.want)
		}
	}
}

// TestEveryKindHasAWord checks all kinds that package codec declares, including future ones.
func TestEveryKindHasAWord(t *testing.T) {
	file, err := parser.ParseFile(token.NewFileSet(), filepath.Join("..", "..", "..", "internal", "codec", "kind.go"), nil, 0)
	testkit.Must(t, err)
	kinds := make(map[codec.Kind]string)
	ast.Inspect(file, func(n ast.Node) bool {
		v, ok := n.(*ast.ValueSpec)
		if !ok || len(v.Values) != 1 {
			return true
		}
		if kind, ok := v.Type.(*ast.Ident); ok && kind.Name == "Kind" {
			number, err := strconv.ParseUint(v.Values[0].(*ast.BasicLit).Value, 10, 8)
			testkit.Must(t, err)
			kinds[codec.Kind(number)] = v.Names[0].Name
		}
		return true
	})
	if kinds[codec.KindSet] != "KindSet" || kinds[codec.KindAbort] != "KindAbort" {
		t.Fatalf("got the kinds %v, want those of package codec", kinds)
	}
	words := make(map[string]codec.Kind)
	for kind, name := range kinds {
		word := kind.String()
		if _, twice := words[word]; strings.HasPrefix(word, "kind ") || twice {
			t.Errorf("codec.%s: got the word %q, want one of its own", name, word)
		}
		words[word] = kind
	}
	for kind := range codec.Kind(255) {
		if want := fmt.Sprintf("kind %d", kind); kinds[kind] == "" && kind.String() != want {
			t.Errorf("got the word %q for an unknown kind, want %q", kind, want)
		}
	}
}

// FuzzDumpEntry: any entry results in valid lines.
func FuzzDumpEntry(f *testing.F) {
	for _, g := range goldenLines {
		f.Add(g.entry.Data, g.entry.Extensions, uint8(g.entry.Type))
	}
	f.Fuzz(func(t *testing.T, data, extensions []byte, kind uint8) {
		lines := LogLines(&raft.Log{Index: 1, Data: data, Extensions: extensions, Type: raft.LogType(kind)}, true)
		if len(lines) == 0 {
			t.Fatal("got no line")
		}
		for _, line := range lines {
			b, err := json.Marshal(line)
			if err != nil || line.Kind == "" || !json.Valid(b) {
				t.Fatalf("got %s, %v, want a line that says what it is", b, err)
			}
		}
	})
}

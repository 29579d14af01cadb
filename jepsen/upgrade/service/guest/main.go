//go:build wasip1

// Command guest is a CGI guest for `manykv wasm serve` that serves get-many and set-many as the HTTP API does.
package main

import (
	"encoding/json"
	"fmt"
	"os"
	"path"
	"strings"

	"github.com/manykv/manykv/wasi/guest"
)

type pair struct{ Key, Value string }

func main() {
	body, err := call()
	if err != nil {
		fmt.Print("Status: 502 Bad Gateway\r\n")
		body = []byte(err.Error())
	}
	fmt.Printf("Content-Type: text/plain\r\n\r\n%s", body)
}

func call() ([]byte, error) {
	name, op, _ := strings.Cut(path.Base(os.Getenv("PATH_INFO")), ":")
	b, err := guest.Open(name)
	if err != nil {
		return nil, err
	}
	defer b.Close()
	if op == "set-many" {
		var body []pair
		if err := json.NewDecoder(os.Stdin).Decode(&body); err != nil {
			return nil, err
		}
		var pairs []guest.Pair
		for _, p := range body {
			pairs = append(pairs, guest.Pair{Key: p.Key, Value: []byte(p.Value)})
		}
		return nil, b.SetMany(pairs)
	}
	var keys []string
	if err := json.NewDecoder(os.Stdin).Decode(&keys); err != nil {
		return nil, err
	}
	pairs, err := b.GetMany(keys)
	if err != nil {
		return nil, err
	}
	found := make([]*pair, len(pairs))
	for i, p := range pairs {
		if p != nil {
			found[i] = &pair{p.Key, string(p.Value)}
		}
	}
	return json.Marshal(found)
}

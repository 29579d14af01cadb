//go:build wasip1

// Command reader is a guest that keeps one bucket open. It answers each line of keys with a line of their values.
// Commas separate both. Any error ends it.
package main

import (
	"bufio"
	"os"
	"strings"

	"github.com/manykv/manykv/wasi/guest"
)

func main() {
	b, err := guest.Open("")
	must(err)
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		values := read(b, strings.Split(lines.Text(), ","))
		_, err := os.Stdout.WriteString(strings.Join(values, ",") + "\n")
		must(err)
	}
}

func read(b *guest.Bucket, keys []string) []string {
	if len(keys) == 1 {
		value, _, err := b.Get(keys[0])
		must(err)
		return []string{string(value)}
	}
	pairs, err := b.GetMany(keys)
	must(err)
	values := make([]string, len(pairs))
	for i, p := range pairs {
		if p != nil {
			values[i] = string(p.Value)
		}
	}
	return values
}

func must(err error) {
	if err != nil {
		panic(err)
	}
}

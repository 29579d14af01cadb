package main

import (
	"path/filepath"
	"testing"

	"github.com/manykv/manykv/internal/exitcode"
)

// TestMistakesInConfigurationFiles: errors name the line and what is allowed there, without Go types.
func TestMistakesInConfigurationFiles(t *testing.T) {
	dir := t.TempDir()
	for _, c := range []struct{ name, text, says string }{
		{"a list without brackets", "ca_file = 'ca.crt'\naddrs = 'n1:7400'\n", `, line 2: addrs = "n1:7400", want a list, such as ["a", "b"]` + "\n"},
		{"a quoted word", "addrs = ['n1:7400']\r\nthrough = 'yes'\r\n", `, line 2: through = "yes", want true or false` + "\n"},
		{"a level", "addrs = ['n1:7400']\nread = 'fresh'\n", `, line 2: read = "fresh", invalid level of reads "fresh", want linearizable, leader, lease or stale` + "\n"},
		{"a URL", "addrs = ['http://n1:7400']\n", `a URL: addrs: "http://n1:7400", want host:port: write n1:7400` + "\n"},
		{"no quotes", "addrs = [n1:7400]\n", ", line 1: "},
		{"a misspelt setting", "adresses = ['n1:7400']\n", `, line 1: unknown setting "adresses"` + "\n"},
		{"a node's without quotes", "data_dir = 'data'\nhttp = 9400\n", ", line 2: http = 9400, want text in quotes\n"},
		{"a node's size", "data_dir = 'data'\njournal_bytes = '6 apples'\n", `, line 2: journal_bytes = "6 apples", want a number of bytes or a size, such as "128MiB"` + "\n"},
	} {
		t.Run(c.name, func(t *testing.T) {
			writeFile(t, dir, c.name, []byte(c.text))
			runHere(t, nil, "get", "files", "k", "--config", filepath.Join(dir, c.name)).mustFail(t, exitcode.Failed, c.says)
		})
	}
}

func TestCopyDoesNotOfferToCreateItsSource(t *testing.T) {
	p, _, _ := newProgram("")
	cmd := copyCommand(p.cli)
	if err := cmd.ParseFlags([]string{"misspelt", "backup", "--create"}); err != nil {
		t.Fatal(err)
	}
	if got, want := bucketHint(cmd), "'manykv bucket list' lists the buckets"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

//go:build linux

package upgrade

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/manykv/manykv/jepsen/testbed"
)

// prefixes are keys of a bucket, some of which have a prefix.
const prefixes = 300

func fillPrefixes(t *testing.T, p testbed.Program, config string) {
	t.Helper()
	args := []string{"set-many", "prefixes", "--create", "--config", config}
	for i := range prefixes {
		args = append(args, fmt.Sprintf("%c/%03d=v", 'a'+i%3, i))
	}
	run(t, p, args...)
}

// checkPrefixes finds the keys with a prefix, and no others, whether the nodes of the cluster
// can filter or not.
func checkPrefixes(t *testing.T, p testbed.Program, config string) {
	t.Helper()
	for _, through := range []string{"--through=false", "--through"} {
		if n := run(t, p, "count", "prefixes", "--prefix", "a/", through, "--config", config); n != fmt.Sprintln(prefixes/3) {
			t.Errorf("%s: counted %q keys, want %d", through, n, prefixes/3)
		}
		keys := strings.Fields(run(t, p, "keys", "prefixes", "--prefix", "a/", through, "--config", config))
		slices.Sort(keys)
		if len(slices.Compact(keys)) != prefixes/3 || keys[0] != "a/000" || keys[len(keys)-1] != "a/297" {
			t.Errorf("%s: listed %q", through, keys)
		}
	}
}

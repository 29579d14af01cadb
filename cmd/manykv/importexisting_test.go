package main

import (
	"fmt"
	"strconv"
	"testing"

	"github.com/manykv/manykv/internal/exitcode"
	"github.com/manykv/manykv/internal/testkit"
)

// The source is the node's own port for Redis clients, which serves the bucket "redis".
func TestASecondImportFromRedisRevivesNoKey(t *testing.T) {
	testkit.Slow(t)
	s, port := &site{t: t, dir: t.TempDir()}, takePorts(t, 1)
	s.background("up", "--nodes", "1", "--port", strconv.Itoa(takePorts(t, 1)), "--redis", strconv.Itoa(port)).says("The cluster is ready.")
	from := func(flags ...string) result {
		return s.run("", append([]string{"import", "copied", "--create", "--from", fmt.Sprintf("redis://%s:%d", loopback, port)}, flags...)...)
	}
	from().mustRefuse(t, "no pairs", "--allow-empty")
	s.must("", "set-many", "redis", "ann=valid", "bob=valid", "--create")
	from().mustSay(t, 0, "imported 2 pairs")

	s.must("", "delete", "redis", "bob")
	s.must("", "set", "redis", "cy", "valid")
	from().mustRefuse(t, `bucket "copied" has pairs`, "--replace", "--existing")
	s.expect(0, "2\n", "count", "copied")
	from("--replace", "--existing").mustFail(t, exitcode.Misused, "use either")
	from("--replace").mustSay(t, 0, "2 pairs after")
	s.expect(0, "ann\ncy\n", "keys", "copied", "--sorted")

	s.must("", "set", "copied", "own", "1")
	from("--existing").mustSay(t, 0, "imported 2 pairs")
	s.expect(0, "ann\ncy\nown\n", "keys", "copied", "--sorted")
}

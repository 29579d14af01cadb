package lua_test

import (
	"bytes"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/manykv/manykv/gateway/redis/lua"
	"github.com/manykv/manykv/internal/testkit"
)

// The scripts in testdata, one a line, get the same replies as from Redis, byte for byte.
func TestSameReplies(t *testing.T) {
	server := startRedis(t)
	files, err := filepath.Glob("testdata/*.lua")
	testkit.Must(t, err)
	for _, file := range files {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".lua"), func(t *testing.T) {
			scripts, err := os.ReadFile(file)
			testkit.Must(t, err)
			for i, script := range strings.Split(string(scripts), "\n") {
				if script != "" && !strings.HasPrefix(script, "--") {
					compareScript(t, server, i+1, strings.ReplaceAll(script, "¶", "\n"))
				}
			}
		})
	}
}

var scriptArgs = [][]byte{[]byte("{k}1"), []byte("{k}2"), []byte("a1"), []byte("12"), []byte("\x00\xff")}

func compareScript(t *testing.T, server *redisServer, line int, script string) {
	t.Helper()
	if want, got := bothReplies(t, server, script); got != want {
		t.Errorf("line %d: %s\nRedis %.500q\nhere  %.500q", line, script, want, got)
	}
}

func bothReplies(t *testing.T, server *redisServer, script string) (theirs, ours string) {
	t.Helper()
	_, err := server.command([]byte("flushall"))
	testkit.Must(t, err)
	ours = run(t, server, script)
	if strings.HasPrefix(ours, "!") {
		t.Fatalf("%s\n%s", ours, script) // it may never end in Redis
	}
	_, err = server.command([]byte("flushall"))
	testkit.Must(t, err)
	want, err := server.command(append([][]byte{[]byte("eval"), []byte(script), []byte("2")}, scriptArgs...)...)
	if err != nil {
		t.Fatalf("Redis ends at\n%s", script)
	}
	return string(want), ours
}

// run runs a script whose commands go to Redis.
func run(t *testing.T, server *redisServer, script string) string {
	s, err := lua.Compile(t.Context(), []byte(script))
	if err != nil {
		return "-" + err.Error() + "\r\n"
	}
	speaks := 2
	speak := func(protocol int) {
		if speaks != protocol {
			_, err := server.command([]byte("hello"), []byte(strconv.Itoa(protocol)))
			testkit.Must(t, err)
			speaks = protocol
		}
	}
	reply, err := s.Run(t.Context(), lua.Run{
		Keys: scriptArgs[:2], Args: scriptArgs[2:], Protocol: 2,
		Call: func(args [][]byte, protocol int) ([]byte, error) {
			speak(protocol)
			raw, err := server.command(args...)
			return forScripts(raw), err
		},
	})
	if err != nil {
		return "!" + err.Error()
	}
	speak(2)
	return string(reply)
}

// forScripts words two errors as Redis does for the commands of scripts.
func forScripts(reply []byte) []byte {
	if bytes.HasPrefix(reply, []byte("-ERR unknown command")) {
		return []byte("-ERR Unknown Redis command called from script\r\n")
	}
	if bytes.HasPrefix(reply, []byte("-ERR wrong number of arguments")) {
		return []byte("-ERR Wrong number of args calling Redis command from script\r\n")
	}
	return reply
}

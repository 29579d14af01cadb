package main

import (
	"context"
	"encoding/json"
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/exitcode"
	"github.com/manykv/manykv/internal/resp"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

// clients/tests has the faults of shards, disks, time and processes.
func TestFaultsOnRequest(t *testing.T) {
	testkit.Slow(t)
	testkit.SkipIfShort(t)
	t.Parallel()
	s := &site{t: t, dir: t.TempDir()}
	dir := filepath.Join(s.dir, strings.Repeat("too long for a socket ", 6))
	up := s.background("up", "--dir", dir, "--port", "auto", "--redis", "auto", "--json")
	up.says("}]}\n")
	var printed struct {
		Config string
		Nodes  []struct{ Redis string }
	}
	output, _ := up.out.read()
	testkit.Must(t, json.Unmarshal([]byte(lastLine(output)), &printed))
	try := func(args ...string) result { return s.exec("", append([]string{"fault", "--dir", dir}, args...)...) }
	fault := func(args ...string) { s.must("", append([]string{"fault", "--dir", dir}, args...)...) }

	ctx := t.Context()
	cfg, err := client.LoadConfig(printed.Config)
	testkit.Must(t, err)
	cfg.Timeout = testkit.Limit
	c, err := client.Open(ctx, cfg)
	testkit.Must(t, err)
	defer c.Close()
	b, err := c.EnsureBucket(ctx, "b", kv.BucketOptions{})
	testkit.Must(t, err)
	increment := func(key string, want error) {
		t.Helper()
		if _, err := b.Increment(ctx, key, 1); !errors.Is(err, want) {
			t.Fatalf("got %v, want %v", err, want)
		}
	}
	has := func(key, want string) {
		t.Helper()
		if got, _, err := b.Get(ctx, key); string(got) != want || err != nil {
			t.Fatalf("%s has %q, %v, want %q", key, got, err, want)
		}
	}

	// A loss counts for the whole cluster, not for each leader.
	fault("lose-next-answers", "2")
	increment("n", kv.ErrUnknown)
	try("require-fired").mustFail(t, exitcode.Failed, "lose-next-answers fired only 1 of 2 times")
	for _, name := range []string{"n1", "n2", "n3"} { // so the leader changes, whichever it is
		fault("restart", name)
		s.must("", "status", "--wait", testkit.Limit.String(), "--config", printed.Config)
	}
	increment("m", kv.ErrUnknown)
	increment("o", nil)
	has("n", "1")

	fault("delay-next-request", "late")
	try("deliver").mustFail(t, exitcode.Failed, "nothing to deliver")
	increment("late", kv.ErrUnknown)
	has("late", "")
	fault("deliver")
	has("late", "1")

	conn, err := net.Dial("tcp", printed.Nodes[0].Redis)
	testkit.Must(t, err)
	defer conn.Close()
	fault("break-next-connection")
	_, err = resp.NewConn(conn, 1<<10).Do("INCR", "n")
	if _, replied := errors.AsType[resp.Error](err); replied || err == nil {
		t.Errorf("got %v, want a broken connection", err)
	}
	fault("require-fired")

	const delay = 100 * time.Millisecond
	fault("slow", "n1", delay.String())
	fault("slow", "n2", delay.String())
	began := time.Now()
	increment("o", nil)
	if took := time.Since(began); took < 2*delay {
		t.Errorf("a write took %v, want at least one slow round trip", took)
	}

	fault("isolate", "n1")
	fault("isolate", "n2")
	short, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	if err := c.Ping(short); !errors.Is(err, kv.ErrUnavailable) {
		t.Errorf("got %v, want no quorum", err)
	}
	try("stop", "n4").mustFail(t, exitcode.Misused, "want n1 to n3")
	try("slow", "n1", "soon").mustFail(t, exitcode.Misused, "want a duration")
	try("lose-next-answers", "-1").mustFail(t, exitcode.Misused, "at least 1")
	fault("heal")
	testkit.Must(t, c.Ping(ctx))

	// A node that `up` has not started is out of reach.
	fault("stop", "n3")
	own := s.background("server", "--config", filepath.Join(dir, "n3.toml"))
	own.says("node started")
	try("fill-disks").mustFail(t, exitcode.Failed, "another command has started n3")
	increment("o", nil)

	fault("heal")
	own.ends(os.Interrupt)
	up.ends(os.Interrupt)
	try("heal").mustFail(t, exitcode.Failed, "no 'manykv up' runs in")
}

func TestMistakesWithTheFaultCommand(t *testing.T) {
	t.Parallel()
	s := &site{t: t, dir: t.TempDir()}
	for command, want := range map[string]string{
		"fault":                       "FAULT is missing",
		"fault fire":                  `unknown fault "fire", want one of: lose-next-answer, `,
		"fault fail-shard key":        "want fail-shard BUCKET KEY",
		"fault heal n1":               "want heal",
		"fault heal --addr 127.0.0.1": "--addr",
		"up --http any":               "want a whole number, or auto",
	} {
		s.exec("", strings.Fields(command)...).mustFail(t, exitcode.Misused, want)
	}
}

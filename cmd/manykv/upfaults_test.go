package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/cmd/internal/local"
	"github.com/manykv/manykv/cmd/internal/server"
	"github.com/manykv/manykv/internal/exitcode"
	"github.com/manykv/manykv/internal/resp"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

func (s *site) upWithFaults(kinds string, flags ...string) *process {
	s.t.Helper()
	port := strconv.Itoa(takePorts(s.t, 3))
	up := s.background(append([]string{"up", "--port", port, "--faults", "--fault-seed", "1", "--fault-kinds", kinds}, flags...)...)
	up.says("To repeat them, use --fault-seed 1.")
	return up
}

func TestUpKillsAndPausesNodes(t *testing.T) {
	testkit.Slow(t)
	testkit.SkipIfShort(t)
	t.Parallel()
	s := &site{t: t, dir: t.TempDir()}
	up := s.upWithFaults("kill", "--nodes", "1")
	up.says("kill: n1 is down for ")
	up.says("kill: over")
	testkit.Await(t, "the node has started twice", func() bool {
		log, _ := os.ReadFile(filepath.Join(s.dir, defaultDir, "n1.log"))
		return strings.Count(string(log), "node started") > 1
	})
	if code := up.ends(os.Interrupt); code != 0 {
		t.Errorf("exit code %d:\n%s", code, up.out.tail())
	}

	up = s.upWithFaults("pause")
	up.says("pause: n1 is frozen for ")
	up.ends(os.Interrupt)
	up.says("stopped 1 node\n") // it did not have to be killed
}

func TestClientsOfUpSeeItsFaults(t *testing.T) {
	testkit.Slow(t)
	testkit.SkipIfShort(t)
	t.Parallel()
	s := &site{t: t, dir: t.TempDir()}
	s.upWithFaults("shard,full-disks,lost-request", "--nodes", "1")
	ctx, cancel := context.WithTimeout(t.Context(), time.Hour) // so no error comes from a deadline
	defer cancel()
	cfg, err := client.LoadConfig(filepath.Join(s.dir, defaultDir, local.ClientFile))
	testkit.Must(t, err)
	c, err := client.Open(ctx, cfg)
	testkit.Must(t, err)
	defer func() { testkit.Must(t, c.Close()) }()
	testkit.Must(t, c.CreateBucket(ctx, "files"))
	b, err := c.Bucket(ctx, "files")
	testkit.Must(t, err)
	var pairs []kv.Pair
	for i := range 20 {
		pairs = append(pairs, kv.Pair{Key: strconv.Itoa(i)})
	}
	seen := make(map[string]bool)
	testkit.Eventually(t, func() string {
		switch failed, ok := errors.AsType[*kv.BatchError](b.SetMany(ctx, pairs)); {
		case !ok:
		case errors.Is(failed, kv.ErrUnknown):
			seen["unknown"] = true
		case errors.Is(failed, kv.ErrNoSpace):
			seen["no space"] = true
		case slices.Contains(failed.Outcomes, kv.OutcomeApplied):
			seen["applied in part"] = true
		}
		if len(seen) < 3 {
			return fmt.Sprint("the client has only seen ", seen)
		}
		return ""
	})
}

func TestMistakesWithFaults(t *testing.T) {
	t.Parallel()
	s := &site{t: t, dir: t.TempDir()}
	const node = "server --data-dir d --ca-file f --cert-file f --key-file f --gossip-key-file f --advertise 127.0.0.1:1"
	for command, want := range map[string]string{
		"up --fault-seed 1":                        "need --faults",
		"up --faults --fault-kinds fire":           `"fire", want any of kill, pause, `,
		"up --faults --fault-kinds slow --nodes 1": "needs at least 2 nodes",
		node + " --" + server.FaultsFlag:           "faults are only for local clusters",
	} {
		s.exec("", strings.Fields(command)...).mustFail(t, exitcode.Misused, want)
	}
}

func TestUpDisconnectsRedisClients(t *testing.T) {
	testkit.Slow(t)
	testkit.SkipIfShort(t)
	t.Parallel()
	s := &site{t: t, dir: t.TempDir()}
	port := strconv.Itoa(takePorts(t, 3))
	s.upWithFaults("disconnect", "--redis", port)
	increment := func() (any, error) {
		conn, err := net.Dial("tcp", "127.0.0.1:"+port)
		testkit.Must(t, err)
		defer conn.Close()
		return resp.NewConn(conn, 1<<10).Do("INCR", "n")
	}
	sent := 0
	testkit.Await(t, "a connection has broken", func() bool {
		sent++
		_, err := increment()
		if _, replied := errors.AsType[resp.Error](err); replied {
			t.Fatalf("got %v, want a sum or no reply", err)
		}
		return err != nil
	})
	testkit.Await(t, "a write has got its reply", func() bool {
		sent++
		sum, err := increment()
		if err == nil && fmt.Sprint(sum) != strconv.Itoa(sent) {
			t.Fatalf("the sum is %v after %d increments, want all applied", sum, sent)
		}
		return err == nil
	})
}

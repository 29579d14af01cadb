package interop

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// endpoint is whom a client connects to.
type endpoint struct {
	addr         string
	ca           string // with TLS, if given
	user, secret string
	sentinels    bool // addr is a list of Sentinels
}

// client is one way to use Redis.
type client interface {
	// check does everything that the client is used for, with each version of the protocol.
	check(t *testing.T, e endpoint)
	// count increments counters, whose keys begin with a text, until stop is called. once says that
	// it may not send a command again whose connection broke, as clients do by themselves. It reports
	// each increment to made.
	count(t *testing.T, e endpoint, keys string, once bool, made *progress) (stop func() counted)
}

// progress is how many increments a running client has made so far.
type progress struct{ incr, lock atomic.Int64 }

// add counts an increment of the named kind, and reports whether that kind exists.
func (p *progress) add(kind string) bool {
	switch kind {
	case "incr":
		p.incr.Add(1)
	case "lock":
		p.lock.Add(1)
	default:
		return false
	}
	return true
}

// counted is how many increments a client made: by INCR, and under an optimistic lock.
type counted struct{ Incr, Lock sums }

type sums struct {
	Made    int
	Unknown int // there was no answer, or one that says so
	Failed  int // certainly not applied

	said string // the newest error, which is logged once
}

// note enters what became of an increment.
func (s *sums) note(t *testing.T, who string, err error) {
	if err == nil {
		s.Made++
		return
	}
	said := err.Error()
	if slices.ContainsFunc([]string{"refused", "TRYAGAIN", "LOADING"}, func(word string) bool { return strings.Contains(said, word) }) {
		s.Failed++
	} else {
		s.Unknown++
	}
	if said != s.said {
		s.said = said
		t.Logf("%s: %s", who, said)
	}
	time.Sleep(50 * time.Millisecond)
}

func (s *sums) add(more sums) {
	s.Made += more.Made
	s.Unknown += more.Unknown
	s.Failed += more.Failed
}

// clients returns those that can be tested here.
func clients(t *testing.T) map[string]client {
	all := map[string]client{"go-redis": goRedis{}}
	for name, module := range map[string]string{"ioredis": "ioredis", "node-redis": "redis"} {
		if installed(t, module) {
			all[name] = script{"node", "testdata/" + name + ".js"}
		}
	}
	if hasRedisPy(t) {
		all["redis-py"] = script{python, "testdata/client.py"}
	}
	return all
}

// python is the program that has redis-py: by default Debian's, which has Debian's packages.
var python = cmp.Or(os.Getenv("PYTHON"), "/usr/bin/python3")

func hasRedisPy(t *testing.T) bool {
	out, err := exec.Command(python, "-c", "import redis").CombinedOutput()
	if err != nil {
		t.Logf("left out: redis-py, which Debian has in python3-redis: %v\n%s", err, out)
	}
	return err == nil
}

// installed reports whether Node and one of its packages are there.
func installed(t *testing.T, module string) bool {
	_, err := exec.LookPath("node")
	if err == nil {
		_, err = os.Stat(filepath.Join(*modules, module))
	}
	if err != nil {
		t.Logf("left out: %s, which needs node and make redis-clients: %v", module, err)
	}
	return err == nil
}

// script is a client in another language. testdata/common.js says how it is called.
type script []string

func (s script) command(t *testing.T, e endpoint, what string, env ...string) *exec.Cmd {
	modules, err := filepath.Abs(*modules)
	must(t, err)
	cmd := exec.CommandContext(t.Context(), s[0], append(s[1:], what)...)
	cmd.Env = append(append(os.Environ(), "NODE_PATH="+modules, "REDIS_ADDR="+e.addr), env...)
	if e.sentinels {
		cmd.Env = append(cmd.Env, "REDIS_SENTINELS=1")
	}
	for name, value := range map[string]string{"REDIS_CA": e.ca, "REDIS_USER": e.user, "REDIS_SECRET": e.secret} {
		if value != "" {
			cmd.Env = append(cmd.Env, name+"="+value)
		}
	}
	return cmd
}

func (s script) check(t *testing.T, e endpoint) {
	out, err := s.command(t, e, "check").CombinedOutput()
	if err != nil || !bytes.HasSuffix(out, []byte(" checks passed\n")) {
		t.Fatalf("%v\n%s", err, out)
	}
	t.Logf("%s", out)
}

func (s script) count(t *testing.T, e endpoint, keys string, once bool, made *progress) func() counted {
	env := []string{"REDIS_KEYS=" + keys}
	if once {
		env = append(env, "REDIS_ONCE=1")
	}
	cmd := s.command(t, e, "count", env...)
	var out, log bytes.Buffer
	cmd.Stderr = &log
	stdin, err := cmd.StdinPipe()
	must(t, err)
	stdout, err := cmd.StdoutPipe()
	must(t, err)
	must(t, cmd.Start())
	var reading sync.WaitGroup
	reading.Go(func() {
		for lines := bufio.NewScanner(stdout); lines.Scan(); {
			if !made.add(lines.Text()) {
				out.Write(lines.Bytes())
			}
		}
	})
	return func() (c counted) {
		must(t, stdin.Close())
		ending := time.AfterFunc(startTime, func() { _ = cmd.Process.Kill() })
		defer ending.Stop()
		reading.Wait()
		if err := cmd.Wait(); err != nil {
			t.Fatalf("%v\n%s", err, log.Bytes())
		}
		if err := json.Unmarshal(out.Bytes(), &c); err != nil {
			t.Fatalf("%v: %s", err, out.Bytes())
		}
		if text := strings.TrimSpace(log.String()); text != "" {
			t.Logf("%s:\n%s", filepath.Base(s[1]), text)
		}
		return c
	}
}

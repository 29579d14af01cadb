package main

import (
	"context"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/manykv/manykv/cmd/internal/local"
	"github.com/manykv/manykv/internal/exitcode"
	"github.com/manykv/manykv/internal/testkit"
)

// TestWhichClusterIsUsed tests the order in 'manykv help connection', from last to first: each step overrides those before
// it.
func TestWhichClusterIsUsed(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	file := func(name string) string {
		writeFile(t, dir, name+".toml", []byte("addrs = ['"+name+":1']\nca_file = 'ca'\ncert_file = 'c'\nkey_file = 'k'\n"))
		return name + ".toml"
	}
	environment := map[string]string{"XDG_CONFIG_HOME": filepath.Join(dir, "home")}
	if r := runHere(t, environment, "context", "add", "prod", file("current"), "--use"); r.code != 0 {
		t.Fatalf("got %+v", r)
	}
	if r := runHere(t, environment, "context", "add", "test", file("named")); r.code != 0 {
		t.Fatalf("got %+v", r)
	}
	var given connection
	for _, step := range []struct {
		addr string
		take func()
	}{
		{"current:1", func() {}},
		{"node:1", func() {
			for _, name := range []string{"CA_FILE", "CERT_FILE", "KEY_FILE"} {
				environment["MANYKV_"+name] = "/certs/" + name
			}
			environment["MANYKV_ADVERTISE"] = "node:1"
		}},
		{"up:1", func() {
			writeFile(t, dir, filepath.Join(defaultDir, clientFile), []byte("addrs = ['up:1']\nca_file = 'ca'\ncert_file = 'c'\nkey_file = 'k'\n"))
		}},
		{"environment:1", func() { environment["MANYKV_CONFIG"] = file("environment") }},
		{"address:1", func() { environment["MANYKV_ADDR"] = "address:1" }},
		{"named:1", func() { given.context = "test" }},
		{"flag:1", func() { given.context, given.config = "", file("flag") }},
		{"other:1 another:1", func() { given.addrs = []string{"other:1,another:1"} }},
	} {
		step.take()
		c := given
		c.timeout = defaultTimeout
		cfg, err := c.load(func(name string) (string, bool) {
			value, ok := environment[name]
			return value, ok
		})
		if got := strings.Join(cfg.Addrs, " "); err != nil || got != step.addr {
			t.Errorf("got %q, %v, want %q", got, err, step.addr)
		}
	}
}

func TestContexts(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	home := map[string]string{"HOME": dir}
	manykv := func(line string) result { return runHere(t, home, strings.Fields(line)...) }
	if r := manykv("cert ca --cluster c"); r.code != 0 {
		t.Fatalf("got %+v", r)
	}
	made := manykv("cert client app --addr n1:7400,n2:7400")
	lines := strings.Fields(made.stdout)
	if r := manykv("context add prod " + lines[len(lines)-1]); r != (result{}) {
		t.Errorf("got %+v, want the last file that 'cert client' names to be taken", r)
	}
	manykv("cert client other --addr n3:7400 --out other/")
	if r := manykv("context add test other --use"); r != (result{}) {
		t.Errorf("got %+v, want its directory to be taken", r)
	}
	want := []string{"CURRENT", "NAME", "ADDRESSES", "CONFIG", "prod", "n1:7400,n2:7400", filepath.Join(dir, "certs", clientFile),
		"*", "test", "n3:7400", filepath.Join(dir, "other", clientFile)}
	if r := manykv("context ls"); !slices.Equal(strings.Fields(r.stdout), want) {
		t.Errorf("got\n%s\nwant %q", r.stdout, want)
	}
	if r := manykv("context use prod"); r != (result{}) {
		t.Errorf("got %+v", r)
	}
	if r := manykv("context current"); r != (result{stdout: "prod\n"}) {
		t.Errorf("got %+v, want prod", r)
	}
	if r := manykv("context list -o json"); !strings.HasPrefix(r.stdout, `[{"name":"prod","current":true,"addrs":["n1:7400","n2:7400"],"config":"`) {
		t.Errorf("got %+v", r)
	}
	manykv("context use nowhere").mustFail(t, exitcode.Misused, `no context "nowhere", want one of: prod, test`)
	manykv("get files k --context nowhere").mustFail(t, exitcode.Misused, `no context "nowhere", want one of: prod, test`)
	manykv("get files k --context prod --config x").mustFail(t, exitcode.Misused, "--config and --context cannot be combined")
	manykv("context add a/b other").mustFail(t, exitcode.Misused, `NAME "a/b", want letters`)
	manykv("context add none nowhere.toml").mustFail(t, exitcode.Failed, "nowhere.toml: no such file")
	if r := manykv("context rm prod"); r != (result{}) {
		t.Errorf("got %+v", r)
	}
	manykv("context current").mustFail(t, exitcode.Failed, "no current context")
	if r := runHere(t, home, "__complete", "context", "use", ""); !strings.HasPrefix(r.stdout, "test\n:4\n") {
		t.Errorf("got %+v, want the context that is left", r)
	}
	runHere(t, nil, "context", "add", "c", "other").mustFail(t, exitcode.Failed, "neither XDG_CONFIG_HOME nor HOME is set")
}

func TestFlagsMayStandBeforeTheCommand(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	writeFile(t, dir, "c.toml", []byte("ca_file = 'ca'\ncert_file = 'c'\nkey_file = 'k'\n"))
	for _, line := range []string{
		"--config c.toml --addr a:1,b:1 --through --read lease --timeout 5 -o json bucket list",
		"bucket --config c.toml --addr a:1 --json --addr b:1 --through --read lease --timeout 5s list",
		"bucket list --config c.toml --addr a:1 --addr b:1 --through --read lease --timeout 5000ms --output=json",
	} {
		p, _, _ := newProgram("")
		root := p.root()
		cmd, rest, err := root.Find(strings.Fields(line))
		if err == nil {
			err = cmd.ParseFlags(rest)
		}
		if err != nil || cmd.CommandPath() != "manykv bucket list" || cmd.Flags().Lookup("json").Value.String() != "true" {
			t.Errorf("%s: got %s, %v", line, cmd.CommandPath(), err)
			continue
		}
		cfg, err := p.conn.load(noEnvironment)
		if err != nil || strings.Join(cfg.Addrs, " ") != "a:1 b:1" || !cfg.Through || cfg.Read.String() != "lease" || cfg.Timeout.Seconds() != 5 {
			t.Errorf("%s: got %+v, %v", line, cfg, err)
		}
	}
}

// TestNobodyIsWaitedForLong: unless the user sets --timeout.
func TestNobodyIsWaitedForLong(t *testing.T) {
	t.Parallel()
	dir, addr := t.TempDir(), silence(t)
	config := filepath.Join(dir, clientFile)
	for _, args := range [][]string{{"ca", "--cluster", "c"}, {"client", "app", "--addr", addr}} {
		if r := runHere(t, nil, append([]string{"cert", "--dir", dir}, args...)...); r.code != 0 {
			t.Fatalf("got %+v", r)
		}
	}
	writeFile(t, dir, local.PlanFile, nil)
	p, _, stderr := newProgram("")
	p.conn.timeoutSet, p.Attended = false, true
	p.conn.timeout = 24 * time.Hour // only answerWait can end the wait
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	defer time.AfterFunc(testkit.Limit, cancel).Stop()
	start := time.Now()
	code := p.run(ctx, []string{"get", "files", "k", "--config", config})
	want := "manykv: unavailable: no node answers at " + addr + "\nhint: is the cluster running? 'manykv up --dir " + dir + "' starts it\n"
	if took := time.Since(start); code != exitcode.Failed || !strings.HasSuffix(stderr.String(), want) || took < answerWait || ctx.Err() != nil {
		t.Errorf("got exit code %d after %v and\n%s\nwant %d after %v and\n%s", code, took, stderr, exitcode.Failed, answerWait, want)
	}
}

func TestContextsMayHaveAnyLineEndings(t *testing.T) {
	dir := t.TempDir()
	writeFile(t, dir, "manykv/contexts.toml", []byte("\ufeffcurrent = 'prod'\r[contexts]\rprod = '/etc/prod.toml'\r"))
	known, err := loadContexts(func(name string) (string, bool) { return dir, name == "XDG_CONFIG_HOME" })
	if err != nil || known.Current != "prod" || known.Contexts["prod"] != "/etc/prod.toml" {
		t.Errorf("got %+v, %v, want the context prod", known, err)
	}
}

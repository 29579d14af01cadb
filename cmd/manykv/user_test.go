package main

import (
	"encoding/json"
	"path/filepath"
	"strings"
	"testing"

	"github.com/manykv/manykv/internal/exitcode"
	"github.com/manykv/manykv/internal/testkit"
)

// testUsers adds the first users of a cluster. Later tests run their commands as an admin.
func testUsers(t *testing.T, s *site) {
	certs := filepath.Join(defaultDir, "certs")
	addr := s.firstAddr()
	for _, name := range []string{"ann", "eve"} {
		s.must("", "cert", "client", name, "--dir", certs, "--addr", addr, "--out", name+"/")
	}
	as := func(name string, args ...string) []string {
		return append(args, "--config", filepath.Join(name, clientFile))
	}
	s.must("", "set", "files", "k", "v", "--create")
	s.must("", "set", "team-a", "k", "v", "--create")
	s.expect(0, "", "user", "list")
	s.expect(0, "[]\n", "user", "list", "--json")
	s.expect(0, "v", as("ann", "get", "files", "k")...)

	for _, c := range []struct {
		args string
		code int
		says string
	}{
		{"add", exitcode.Misused, "NAME is missing"},
		{"add ann", exitcode.Misused, "--role and --bucket are missing"},
		{"add ann --role read", exitcode.Misused, "--role is given 1 time and --bucket 0 times"},
		{"add ann --role read --role write --bucket a", exitcode.Misused, "want one of each for every role"},
		{"add ann --role owner --bucket a", exitcode.Misused, `role "owner", want read, write or admin`},
		{"add ann --role read --bucket a*b", exitcode.Misused, "allowed only at its end"},
		{"add a:b --role read --bucket a", exitcode.Failed, `user name "a:b" contains ':'`},
		{"add client --role write --bucket *", exitcode.Failed, "there must be a user with role admin for all buckets"},
		{"add ann --role read --bucket files", exitcode.Failed, "hint: add an admin first, such as yourself: "},
		{"add ann --role read --bucket files", exitcode.Failed, " user add client --role admin --bucket '*'"},
		{"add ann --role admin --bucket *", exitcode.Misused, `Your certificate is for "client" and will be refused`},
		{"set ann", exitcode.Misused, "nothing to change"},
		{"set ann --secret --no-secret", exitcode.Misused, "cannot be combined"},
		{"set ann --secret", exitcode.Failed, `there is no user "ann"`},
		{"remove ann", exitcode.Failed, `there is no user "ann"`},
	} {
		s.run("", append([]string{"user"}, strings.Fields(c.args)...)...).mustFail(t, c.code, c.says)
	}

	s.expect(0, "", "user", "add", "client", "--role", "admin", "--bucket", "*")
	s.expect(0, "", "user", "add", "ann", "--role", "write", "--bucket", "team-*", "--role", "read", "--bucket", "files")
	s.run("", "user", "add", "ann", "--role", "read", "--bucket", "files").mustFail(t, exitcode.Failed, "hint: 'manykv user set ann' changes it")
	secret := s.must("", "user", "add", "default", "--role", "write", "--bucket", "redis", "--bucket", "cache", "--secret")
	if !strings.HasPrefix(secret, "mkv_") || strings.Count(secret, "\n") != 1 {
		t.Errorf("got %q, want a secret alone on its line", secret)
	}
	var again struct{ Name, Secret string }
	if err := json.Unmarshal([]byte(s.must("", "user", "set", "default", "--secret", "--json")), &again); err != nil || again.Name != "default" || again.Secret+"\n" == secret {
		t.Errorf("got %+v, %v, want another secret than %s", again, err, secret)
	}
	s.expect(0, "USER     SECRET  ROLES\nann      -       write team-*, read files\nclient   -       admin *\ndefault  yes     write redis, write cache\n", "user", "list")
	s.expect(0, `[{"name":"ann","secret":false,"grants":[{"role":"write","bucket":"team-*"},{"role":"read","bucket":"files"}]},`+
		`{"name":"client","secret":false,"grants":[{"role":"admin","bucket":"*"}]},`+
		`{"name":"default","secret":true,"grants":[{"role":"write","bucket":"redis"},{"role":"write","bucket":"cache"}]}]`+"\n", "user", "list", "--json")

	s.must("", as("eve", "status", "--wait", testkit.Limit.String())...) // open to all; afterwards every node knows the users
	s.expect(0, "v", as("ann", "get", "files", "k")...)
	s.expect(0, "files\nteam-a\n", as("ann", "bucket", "list")...)
	s.expect(0, "", as("ann", "set", "team-a", "k", "ann's")...)
	s.run("", as("ann", "set", "files", "k", "ann's")...).mustFail(t, exitcode.Failed, `set "k" not applied: access denied: user "ann" lacks role write for bucket "files"`)
	s.run("", as("ann", "set", "team-b", "k", "v", "--create")...).mustFail(t, exitcode.Failed, `user "ann" lacks role admin for bucket "team-b"`)
	s.run("", as("ann", "user", "list")...).mustFail(t, exitcode.Failed, `user "ann" lacks role admin for all buckets`)
	s.run("", as("eve", "get", "files", "k")...).mustFail(t, exitcode.Failed, `access denied: the cluster has no user "eve"`)
	s.run("", as("ann", "debug", "hash", "--online")...).mustFail(t, exitcode.Failed, `access denied: the hash of shard 0 on node n1: user "ann" lacks role admin for all buckets`)

	s.expect(0, "", "user", "set", "ann", "--role", "read", "--bucket", "team-a")
	s.expect(0, "", "user", "remove", "default")
	s.run("", "user", "remove", "client").mustFail(t, exitcode.Failed, "there must be a user with role admin for all buckets")
	s.expect(0, "", "user", "remove", "ann", "--config", filepath.Join(defaultDir, "n1.toml")) // a node has full access
	s.expect(0, "USER    SECRET  ROLES\nclient  -       admin *\n", "user", "list")
	s.must("", "bucket", "delete", "team-a", "--yes")
}

package main

import (
	"strings"
	"testing"

	"github.com/manykv/manykv/internal/exitcode"
)

const forgotQuestion = "Did you forget the bucket?"

func testForgottenBucket(t *testing.T, s *site) {
	const pair = `{"key":"k","value":"v"}` + "\n"
	for _, file := range []string{"part1.json", "part2.json", "pictures/a"} {
		writeFile(t, s.dir, file, []byte(pair))
	}
	for _, c := range []struct{ line, stdout, warning string }{
		{"set-many en=hello fr=bonjour", "set 1 pair in 1 call\n",
			`creating bucket "en=hello", but "en=hello" looks like KEY=VALUE. ` + forgotQuestion + ` The usage is 'manykv set-many BUCKET [KEY=VALUE...]'`},
		{"set-many de=hallo", "set 1 pair in 1 call\n", "looks like KEY=VALUE"},
		{"set a=1 b=2 c=3", "", "looks like KEY=VALUE"},
		{"incr pageviews -5", "1\n", "looks like a key, followed by DELTA"},
		{"import part1.json part2.json", "imported ", "looks like a file"},
		{"import part2.json part1.json --replace", "imported ", "looks like a file"},
		{"set-many languages en=hello", "set 1 pair in 1 call\n", ""},
		{"incr rooms 17 1", "1\n", ""},
		{"incr doors front", "1\n", ""},
		{"import pictures pictures", "imported ", ""},
	} {
		args := strings.Fields(c.line)
		suspicious := c.warning != ""
		r := s.run(pair, args...)
		if r.code != exitcode.Failed || strings.Contains(r.stderr, forgotQuestion) != suspicious || strings.Contains(r.stderr, "use --create") == suspicious {
			t.Errorf("%s: got %+v, want a failure that suggests --create only for a plausible name", c.line, r)
		}
		args = append(args, "--create")
		r = s.run(pair, args...)
		if r.code != 0 || !strings.HasPrefix(r.stdout, c.stdout) || !strings.Contains(r.stderr, c.warning) || strings.Contains(r.stderr, forgotQuestion) != suspicious {
			t.Errorf("%s --create: got %+v, want %q and the warning %q", c.line, r, c.stdout, c.warning)
		}
		r = s.run(pair, args...)
		if r.code != 0 || strings.Contains(r.stderr, forgotQuestion) {
			t.Errorf("%s --create: got %+v, want no warning once the bucket exists", c.line, r)
		}
		s.must("", "bucket", "delete", args[1], "--yes")
	}
}

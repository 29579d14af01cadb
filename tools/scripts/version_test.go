package scripts

import (
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
)

func TestVersionOfPackages(t *testing.T) {
	script, err := os.ReadFile("version.sh")
	testkit.Must(t, err)
	t.Setenv("GIT_CONFIG_GLOBAL", os.DevNull)
	t.Setenv("GIT_COMMITTER_DATE", "2027-01-02T05:04:05+02:00")
	const (
		commit = "git add . && git -c user.name=test -c user.email=test@example.com commit -q --allow-empty -m test"
		clone  = "git init -q && " + commit
		build  = `\+20270102030405\.g[0-9a-f]{12}`
	)
	for _, c := range []struct{ name, version, setup, suffix string }{
		{"an archive", "1.3.0-dev", ":", ""},
		{"an archive in another repository", "1.3.0-dev", "cd .. && " + clone, ""},
		{"a clone without tags", "1.3.0-dev", clone, build},
		{"a clone with an older tag", "1.3.0-dev", clone + " && git tag v1.2.3 && " + commit, build},
		{"a release without its tag", "1.2.3", clone, ""},
		{"a release with its tag", "1.2.3", clone + " && git tag v1.2.3", ""},
		{"a commit after a release", "1.2.3", clone + " && git tag v1.2.3 && " + commit, build},
		{"a modified release", "1.2.3", clone + " && echo >>cmd/manykv/version.go", build + `\.modified`},
	} {
		source := filepath.Join(t.TempDir(), "source")
		for name, text := range map[string]string{"tools/scripts/version.sh": string(script), "cmd/manykv/version.go": `var release = "v` + c.version + "\"\n"} {
			file := filepath.Join(source, name)
			testkit.Must(t, os.MkdirAll(filepath.Dir(file), 0o755))
			testkit.Must(t, os.WriteFile(file, []byte(text), 0o644))
		}
		output(t, source, "", "bash", "-c", c.setup)
		want := regexp.MustCompile("^" + regexp.QuoteMeta(c.version) + c.suffix + "\n$")
		if got := output(t, source, "", "bash", "tools/scripts/version.sh"); !want.MatchString(got) {
			t.Errorf("%s: got %q, want %q", c.name, got, want)
		}
	}
}

//go:build linux

package testbed

import (
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/testkit"
)

// extractRelease reads a release from a clone's history, even if another user owns the clone. For a
// shallow clone, the error says what to do.
func TestSource(t *testing.T) {
	dir := t.TempDir()
	origin := filepath.Join(dir, "origin")
	whole := filepath.Join(dir, "whole")
	shallow := filepath.Join(dir, "shallow")
	repository := func(args ...string) string {
		t.Helper()
		out, err := exec.CommandContext(t.Context(), "git", args...).CombinedOutput()
		if err != nil {
			t.Fatalf("git %v: %v\n%s", args, err, out)
		}
		return strings.TrimSpace(string(out))
	}
	repository("init", "-q", origin)
	for _, version := range []string{"old", "new"} {
		testkit.Must(t, os.WriteFile(filepath.Join(origin, "go.mod"), []byte("module example.com/"+version+"\n"), 0o644))
		repository("-C", origin, "add", ".")
		repository("-C", origin, "-c", "user.name=test", "-c", "user.email=test@example.com", "commit", "-q", "-m", version)
	}
	release := repository("-C", origin, "rev-parse", "HEAD~1")
	repository("clone", "-q", "file://"+origin, whole)
	repository("clone", "-q", "--depth", "1", "file://"+origin, shallow)
	if os.Geteuid() == 0 {
		testkit.Must(t, filepath.WalkDir(whole, func(path string, _ fs.DirEntry, err error) error {
			const somebody = 12345
			if err != nil {
				return err
			}
			return os.Lchown(path, somebody, somebody)
		}))
	}

	t.Chdir(whole)
	testkit.Must(t, extractRelease(t.Context(), release, filepath.Join(dir, "source")))
	text, err := os.ReadFile(filepath.Join(dir, "source", "go.mod"))
	if err != nil || string(text) != "module example.com/old\n" {
		t.Errorf("the release's go.mod is %q, %v", text, err)
	}
	t.Chdir(shallow)
	if err := extractRelease(t.Context(), release, filepath.Join(dir, "none")); err == nil || !strings.Contains(err.Error(), "git fetch --unshallow") {
		t.Errorf("a shallow clone: got %v, want the command that fetches the release", err)
	}
}

func TestReleasesBeginWithTheOldestSupportedOne(t *testing.T) {
	if got := ReleaseNumber(Releases[0]); got != codec.OldestRelease {
		t.Errorf("the first of Releases is %s, want codec.OldestRelease, which is %s", got, codec.OldestRelease)
	}
}

func TestReleasesHaveTheNumbersOfTheChangelog(t *testing.T) {
	changelog, err := os.ReadFile("../../CHANGELOG.md")
	testkit.Must(t, err)
	for _, release := range Releases {
		number := ReleaseNumber(release)
		row := "\n| [" + number + "](#" + strings.ReplaceAll(number, ".", "") + ") | `" + release + "` |"
		for _, want := range []string{row, "\n## " + number + "\n"} {
			if !strings.Contains(string(changelog), want) {
				t.Errorf("CHANGELOG.md lacks %q", want)
			}
		}
	}
}

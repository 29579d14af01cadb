package httpapi_test

import (
	"bufio"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
)

var example = regexp.MustCompile("(?s)\n```\n(.*?)```")

// TestManual runs the examples of docs/http.md, and compares what they print with what it says. Their requests and
// responses must also match the OpenAPI document.
func TestManual(t *testing.T) {
	testkit.SkipIfShort(t)
	for _, tool := range []string{"curl", "jq"} {
		if _, err := exec.LookPath(tool); err != nil {
			t.Skipf("%s is missing", tool)
		}
	}
	s := serveValidating(t)
	home := t.TempDir()
	testkit.Must(t, os.WriteFile(filepath.Join(home, ".curlrc"), []byte("silent\nshow-error\nfail-with-body\nmax-time = 240\nnoproxy = *\n"), 0o600))
	text, err := os.ReadFile("../../docs/http.md")
	testkit.Must(t, err)
	for _, bucket := range []string{"greetings", "users", "logs"} {
		t.Cleanup(func() { testkit.Must(t, node.Coordinator().DeleteBucket(context.Background(), bucket)) })
	}
	ran := 0
	for _, block := range example.FindAllStringSubmatch(string(text), -1) {
		for line := range strings.SplitSeq(block[1], "\n") {
			line, want, says := strings.Cut(line, "# → ")
			if !strings.Contains(line, "$API") {
				continue
			}
			cmd := exec.CommandContext(t.Context(), "bash", "-o", "pipefail", "-c", line)
			cmd.Env = append(os.Environ(), "CURL_HOME="+home, "API="+s.url+"/v1/buckets")
			ran++
			if strings.Contains(line, "curl -N") {
				printsUntil(t, cmd, "event: ready")
				continue
			}
			out, err := cmd.CombinedOutput()
			got := strings.ReplaceAll(strings.TrimSpace(string(out)), ",\n", ", ")
			if err != nil || says && got != strings.TrimSpace(want) {
				t.Errorf("%s\nprints %s (%v)\nwant   %s", line, got, err, want)
			}
		}
	}
	if ran < 10 {
		t.Errorf("%d examples were run, want more than 10", ran)
	}
}

// printsUntil runs a command that does not end by itself, until it has printed a line.
func printsUntil(t *testing.T, cmd *exec.Cmd, want string) {
	t.Helper()
	out, err := cmd.StdoutPipe()
	testkit.Must(t, err)
	testkit.Must(t, cmd.Start())
	var got []string
	for lines := bufio.NewScanner(out); len(got) == 0 || got[len(got)-1] != want; got = append(got, lines.Text()) {
		if !lines.Scan() {
			t.Errorf("%s\nprints %s, want the line %q", cmd, strings.Join(got, "\n"), want)
			break
		}
	}
	_ = cmd.Process.Kill() // it may have ended
	_ = cmd.Wait()         // reports that it was killed
}

package main

import (
	"net/http"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/testkit"
)

const (
	readmePage = "README.md"
	backupPage = "docs/backup.md"
)

// TestTheReadmeAndTheTutorial pastes the commands with which a new user begins.
func TestTheReadmeAndTheTutorial(t *testing.T) {
	testkit.Slow(t)
	testkit.SkipIfShort(t)
	t.Parallel()
	if _, err := exec.LookPath("curl"); err != nil {
		t.Skip("curl is missing")
	}
	port := takePorts(t, 9)
	r := &reader{
		site: &site{t: t, dir: t.TempDir()},
		adapt: strings.NewReplacer(
			"bin/manykv up", "manykv up --port "+strconv.Itoa(port),
			"6379", strconv.Itoa(port+3),
			"9400", strconv.Itoa(port+6),
			"examples/", inRepository("examples")+"/",
			"manykv server", "exec manykv server", // so that it ends with the test
		),
		functions: "curl() { command curl --silent --show-error --noproxy '*' \"$@\"; }\n",
	}
	r.startBlock(r.find(readmePage, "bin/manykv up")).says("The cluster is ready.")
	r.paste(readmePage, "$ export PATH")
	r.paste(readmePage, "$ manykv import products")

	guest := r.startBlock(r.find(readmePage, "manykv wasm serve") + " --listen 127.0.0.1:0")
	guest.says("msg=serving")
	log, _ := guest.out.read()
	browser := &http.Client{Timeout: testkit.Limit, Transport: &http.Transport{DisableKeepAlives: true}}
	shows(t, browser, regexp.MustCompile(`http://\S+`).FindString(log), "You are visitor")
	r.must("", "get", "visitors", "/")

	stopped := r.pid("n1")
	restarted := r.start(r.shell(r.find("docs/tutorial.md", "kill $(cat")))
	gone(t, stopped)
	r.must("", "status", "--wait", testkit.Limit.String())
	if code := restarted.ends(syscall.SIGTERM); code != 0 {
		t.Errorf("the restarted node exits with %d, want 0\n%s", code, restarted.out.tail())
	}
}

// TestTheBackupGuide pastes the commands that make backups and undo a mistake.
func TestTheBackupGuide(t *testing.T) {
	testkit.Slow(t)
	testkit.SkipIfShort(t)
	t.Parallel()
	port := takePorts(t, 6)
	places := []string{"/backups/", "backups/", "/tmp/try", "try", "7500", strconv.Itoa(port + 3)}
	r := &reader{site: &site{t: t, dir: t.TempDir()}, adapt: strings.NewReplacer(places...)}
	r.background("up", "--port", strconv.Itoa(port)).says("The cluster is ready.")
	for _, bucket := range []string{"orders", "prices", "files"} {
		r.must("", "set-many", bucket, "a=1", "b=2", "--create")
	}
	start := r.lines(backupPage, "manykv backup /backups/ --follow", 3)
	follower := r.startBlock(start[0])
	follower.says("can be restored")

	// A restore is exact to a second, so the moment needs that distance from the writes on both sides.
	good := time.Now().Add(2 * time.Second).Truncate(time.Second).UTC()
	time.Sleep(time.Until(good.Add(2 * time.Second)))
	r.damage("orders")
	r.damage("prices")
	damaged := time.Now()
	testkit.Await(t, "the archive has the wrong writes", func() bool {
		return slices.ContainsFunc(momentsAfter(t, "Z +", r.runBlock(start[1])), damaged.Add(time.Second).Before)
	})
	moment := good.Format(time.RFC3339)
	r.adapt = strings.NewReplacer(append(places, "2026-12-28T09:41:06Z", moment, "'10m ago'", moment)...)
	r.undoMistakes()

	try := r.lines(backupPage, "manykv up --dir /tmp/try", 3)
	r.startBlock(try[0]).says("The cluster is ready.")
	r.runBlock(try[1])
	if got := r.runBlock(try[2]); !hasLines(got, "2") {
		t.Errorf("%s\nprints %q, want 2", try[2], got)
	}

	r.paste(backupPage, "manykv backup /backups/ --verify ")
	r.expectValues("prices", "1", "2", "")
	if code := follower.ends(syscall.SIGTERM); code != 0 {
		t.Errorf("the backup process exits with %d, want 0\n%s", code, follower.out.tail())
	}
}

// undoMistakes puts the data back in each of the ways that the guide offers.
func (r *reader) undoMistakes() {
	history := strings.TrimPrefix(r.lines(backupPage, "$ manykv history", 4)[0], prompt)
	if got := r.runBlock(history); !strings.Contains(got, `"event":"writes","sets":`) {
		r.t.Errorf("%s\nprints %q, want the wrong writes", history, got)
	}
	r.paste(backupPage, "manykv restore /backups/ --at 2026-12-28T09:41:06Z --bucket orders --as")
	for _, way := range []struct{ command, added string }{
		{"manykv get-many orders-before", "wrong"},
		{"manykv copy orders-before", "wrong"},
		{"manykv bucket replace orders", ""},
	} {
		r.damage("orders")
		r.paste(backupPage, way.command)
		r.expectValues("orders", "1", "2", way.added)
	}
	r.must("", "bucket", "delete", "orders", "--yes")
	r.paste(backupPage, "manykv restore /backups/ --at 2026-12-28T09:41:06Z --bucket orders")
	r.expectValues("orders", "1", "2", "")

	r.paste(backupPage, "manykv restore /backups/ --bucket prices --at")
	r.expectValues("prices", "1", "2", "")
	r.expectValues("prices-bad", "wrong", "wrong", "wrong")
}

// damage overwrites the keys a and b, and adds c.
func (r *reader) damage(bucket string) {
	r.t.Helper()
	r.must("", "set-many", bucket, "a=wrong", "b=wrong", "c=wrong")
}

// expectValues checks the values of the keys a, b and c. An empty string stands for a missing key.
func (r *reader) expectValues(bucket string, values ...string) {
	r.t.Helper()
	var want []string
	for i, key := range []string{"a", "b", "c"} {
		line := "null"
		if values[i] != "" {
			line = `{"key":"` + key + `","value":` + strconv.Quote(values[i]) + `}`
		}
		want = append(want, line)
	}
	if got := r.runBlock("manykv get-many " + bucket + " a b c"); !hasLines(got, strings.Join(want, "\n")) {
		r.t.Errorf("%s has\n%s\nwant %q", bucket, got, values)
	}
}

package main

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"filippo.io/age"

	"github.com/manykv/manykv/cmd/internal/backup"
	"github.com/manykv/manykv/internal/exitcode"
	"github.com/manykv/manykv/internal/testkit"
)

func TestWrongUseOfContinuousBackups(t *testing.T) {
	t.Chdir(t.TempDir())
	key, err := age.GenerateX25519Identity()
	testkit.Must(t, err)
	writeFile(t, ".", "public.txt", []byte(key.Recipient().String()))
	writeFile(t, ".", "empty/other", nil)
	for _, c := range []struct {
		line string
		code int
		says string
	}{
		{"backup d/ --follow --keep 2", exitcode.Misused, "--keep cannot be used with --follow"},
		{"backup d/ --follow --verify", exitcode.Misused, "--verify cannot be used with --follow"},
		{"backup d/ --follow --list", exitcode.Misused, "--list cannot be used with --follow"},
		{"backup d/ --list --verify-only", exitcode.Misused, "--verify-only cannot be used with --list"},
		{"backup d/ --verify-only --encrypt-to age1", exitcode.Misused, "--encrypt-to cannot be used with --verify-only"},
		{"backup d/ --keep-for 7d", exitcode.Misused, "--keep-for needs --follow"},
		{"backup d/ --interval 1s", exitcode.Misused, "--interval needs --follow"},
		{"backup d/ --http 127.0.0.1:0", exitcode.Misused, "--http needs --follow"},
		{"backup d/ --follow --interval 2m", exitcode.Misused, "want 100ms to 1m"},
		{"backup d/ --follow --keep-for 0s", exitcode.Misused, `--keep-for "0s"`},
		{"backup file --follow", exitcode.Misused, "end PLACE with '/'"},
		{"backup file --list", exitcode.Misused, "end PLACE with '/'"},
		{"backup d/ --encrypt-to public.txt", exitcode.Misused, "begins with age1"},
		{"backup d/ --encrypt-to " + key.String(), exitcode.Misused, "this is a private key"},
		{"restore d/ --identity public.txt", exitcode.Misused, "begins with AGE-SECRET-KEY-"},
		{"restore d/ --at yesterday", exitcode.Misused, "want a time with its zone"},
		{"restore d/ --latest-per-shard --at @1798450860", exitcode.Misused, "cannot be used with a time"},
		{"history d/ b --since 10m", exitcode.Misused, "such as '10m ago'"},
		{"history d/", exitcode.Misused, "BUCKET is missing"},
		{"history empty/ b", exitcode.Failed, "there is no backup made with --follow"},
		{"backup empty/ --list", exitcode.Failed, "nothing can be restored"},
	} {
		r := runHere(t, nil, strings.Fields(c.line)...)
		r.mustFail(t, c.code, c.says)
		if strings.Contains(r.stderr, key.String()) {
			t.Errorf("got %q, want no private key in it", r.stderr)
		}
	}
}

func TestMomentsAsUsersWriteThem(t *testing.T) {
	moment := time.Date(2026, 12, 28, 9, 41, 0, 0, time.UTC)
	for text, want := range map[string]time.Time{
		"2026-12-28T09:41:00Z":          moment,
		"2026-12-28 09:41:00z":          moment,
		"2026-12-28T10:41:00+01:00":     moment,
		"2026-12-28T09:41:00.251Z":      moment.Add(251 * time.Millisecond),
		"2026-12-28T09:41Z":             moment,
		"2026-12-28 09:41 UTC":          moment,
		"2026-12-28 09:41:00,000+00":    moment,
		"2026-12-28T10:41:00+0100":      moment,
		"2026-12-28 04:11:00 -05:30":    moment,
		"2026-12-28 10:41:00 +0100 CET": moment,
		"20261228T094100Z":              moment,
		"Mon Dec 28 09:41:00 UTC 2026":  moment,
		"Mon, 28 Dec 2026 09:41:00 GMT": moment,
		"28/Dec/2026:10:41:00 +0100":    moment,
		"@1798450860":                   moment,
		"@1798450860.251":               moment.Add(251 * time.Millisecond),
		"latest":                        {},
	} {
		if got, err := parseMoment(text); err != nil || !got.Equal(want) {
			t.Errorf("%q: got %v, %v, want %v", text, got, err, want)
		}
	}
	for text, ago := range map[string]time.Duration{
		"10m ago": 10 * time.Minute, "1h 30m ago": 90 * time.Minute, "2d ago": 48 * time.Hour,
		"10 Minutes ago": 10 * time.Minute, "1 day, 1.5 hours ago": 1530 * time.Minute, "1s500ms ago": 1500 * time.Millisecond,
	} {
		before := time.Now()
		if got, err := parseMoment(text); err != nil || got.Before(before.Add(-ago)) || got.After(time.Now().Add(-ago)) {
			t.Errorf("%q: got %v, %v, want %v before now", text, got, err, ago)
		}
	}
	// The zero time would select the latest moment.
	for _, text := range []string{
		"", "ago", "-5m ago", "10m", "2026-12-28", "2026-12-28T09:41:00", "0001-01-01T00:00:00Z",
		"-10 ago", "1h 30 ago", "1 month ago", "2026-12-28 09:41:00 CST", "2026-12-28 09:41 UTC+1", "@1798450860000",
	} {
		var got momentFlag
		if err := got.set(text); err == nil {
			t.Errorf("%q: got %v, want an error", text, got.time)
		}
	}
}

func TestAmbiguousSpansAreReadWithAWarning(t *testing.T) {
	for text, ago := range map[string]time.Duration{
		"10 ago": 10 * time.Second, "1M ago": time.Minute, "1H 30M AGO": 90 * time.Minute, "+5m ago": 5 * time.Minute,
	} {
		var got momentFlag
		before := time.Now()
		testkit.Must(t, got.set(text))
		if got.time.Before(before.Add(-ago)) || got.time.After(time.Now().Add(-ago)) {
			t.Errorf("%q: got %v, want %v before now", text, got.time, ago)
		}
		want := fmt.Sprintf("warning: reading %q as %v ago", text, ago)
		for _, args := range [][]string{{"restore", "-", "--at", text}, {"history", "-", "b", "--since", text}} {
			if r := runHere(t, nil, args...); !strings.Contains(r.stderr, want) {
				t.Errorf("%q: got %q, want %q", args, r.stderr, want)
			}
		}
	}
}

// TestABucketComesBackFromAnEncryptedArchive overwrites and deletes a bucket, and restores it as the manual says.
func TestABucketComesBackFromAnEncryptedArchive(t *testing.T) {
	testkit.Slow(t)
	if testing.Short() {
		t.Skip("starts real processes")
	}
	t.Parallel()
	s := &site{t: t, dir: t.TempDir()}
	key, err := age.GenerateX25519Identity()
	testkit.Must(t, err)
	writeFile(t, s.dir, "key.txt", []byte(key.String()))
	encrypted, withKey := "--encrypt-to="+key.Recipient().String(), "--identity=key.txt"
	port := takePorts(t, 2)
	s.background("up", "--nodes", "1", "--port", strconv.Itoa(port)).says("The cluster is ready.")
	s.must("", "set-many", "orders", "a=new", "b=new", "--create")
	s.must("", "backup", "backups/", encrypted, "--verify") // needs no private key

	metrics := fmt.Sprintf("%s:%d", loopback, port+1)
	follower := s.background("backup", "backups/", "--follow", "--interval", "200ms", "--http", metrics, encrypted)
	follower.says("can be restored")
	_, text := fetch(t, "http://"+metrics+"/metrics")
	knownFollowerMetrics(t, text)
	s.must("", "set", "other", "k", "v", "--create")
	for _, value := range []string{"paid", "wrong"} {
		s.must("", "set", "orders", "a", value)
		awaitArchived(t, s)
	}
	s.must("", "bucket", "delete", "orders", "--yes")
	awaitArchived(t, s)
	if code := follower.ends(syscall.SIGTERM); code != 0 {
		t.Errorf("got exit code %d after SIGTERM, want 0\n%s", code, follower.out.tail())
	}

	if list := s.must("", "backup", "backups/", "--list"); !strings.Contains(list, "backups/manykv-") || !strings.Contains(list, "continuous backup") {
		t.Errorf("got\n%swant the single backup and the continuous one", list)
	}
	for _, line := range []string{"history backups/ orders", "restore backups/", "backup backups/ --verify-only"} {
		s.run("", strings.Fields(line)...).mustFail(t, exitcode.Failed, "hint: name the file of its private key with --identity")
	}
	if out := s.must("", "backup", "backups/", "--verify-only", withKey); !strings.Contains(out, " 0 gaps\nverified 1 bucket, 2 pairs") {
		t.Errorf("got\n%swant that both backups were verified", out)
	}
	var events []string
	var paid string
	for line := range strings.Lines(s.must("", "history", "backups/", "orders", "a", withKey)) {
		var e struct{ At, Event, Value string }
		testkit.Must(t, json.Unmarshal([]byte(line), &e))
		events = append(events, strings.TrimSpace(e.Event+" "+e.Value))
		if e.Value == "paid" {
			paid = e.At
		}
	}
	if want := []string{"set paid", "set wrong", "bucket-deleted"}; !slices.Equal(events, want) {
		t.Fatalf("got the history %q, want %q", events, want)
	}
	if out := s.must("", "history", "backups/", "orders", "--since", paid, withKey); !strings.HasPrefix(out, `{"at":"`+paid+`","event":"writes","sets":`) {
		t.Errorf("got\n%swant a count of the writes from %s on", out, paid)
	}

	// The archive is newer than the single backup, which still has the bucket.
	s.run("", "restore", "backups/", "--bucket", "orders", withKey).mustFail(t, exitcode.Failed, "restore an earlier moment with --at")
	s.run("", "restore", "backups/", "--at", "1h ago", withKey).mustFail(t, exitcode.Failed, "is before the earliest moment")
	s.must("", "restore", "backups/", "--at", paid, "--bucket", "orders", withKey)
	s.expect(0, "paid", "get", "orders", "a")
	s.expect(0, "new", "get", "orders", "b")
	out := s.must("", "restore", "backups/", "--latest-per-shard", "--bucket", "other", "--as", "latest", withKey)
	if !strings.HasPrefix(out, "restored 1 bucket, 1 pair and") || !strings.Contains(out, "shard 1: complete up to ") {
		t.Errorf("got\n%swant one pair, and how far each shard goes", out)
	}
}

func TestAShortRetentionPeriodNeedsAUnit(t *testing.T) {
	for _, c := range []struct {
		text    string
		period  time.Duration
		warning string
	}{
		{"7", 0, "means 7s; nothing is deleted until you add one, as in 7d or 7s"},
		{"3599.5", 0, "nothing is deleted"},
		{"3600", time.Hour, "means 1h0m0s"},
		{"7s", 7 * time.Second, ""},
		{"7d", 7 * 24 * time.Hour, ""},
	} {
		var o backupOptions
		testkit.Must(t, o.setKeepFor(c.text))
		warned := o.keepForWarning != ""
		if o.KeepFor != c.period || warned != (c.warning != "") || !strings.Contains(o.keepForWarning, c.warning) {
			t.Errorf("%s: got %v and %q, want %v and %q", c.text, o.KeepFor, o.keepForWarning, c.period, c.warning)
		}
	}
}

// awaitArchived waits until the present moment can be restored.
func awaitArchived(t *testing.T, s *site) {
	t.Helper()
	now := time.Now()
	dir, err := backup.OpenPlace(t.Context(), filepath.Join(s.dir, "backups"))
	testkit.Must(t, err)
	defer dir.Close()
	testkit.Await(t, "the follower archives the present moment", func() bool {
		contents, err := dir.Contents(t.Context())
		return err == nil && len(contents.Periods) > 0 && contents.Periods[len(contents.Periods)-1].To.After(now)
	})
}

// knownFollowerMetrics checks that a follower has the metrics that the manual lists and the chart's alerts use.
func knownFollowerMetrics(t *testing.T, metrics string) {
	t.Helper()
	rules, err := os.ReadFile(inRepository("deploy/helm/manykv/templates/prometheusrule.yaml"))
	testkit.Must(t, err)
	for _, name := range metricName.FindAllString(followerMetrics+string(rules), -1) {
		if strings.HasPrefix(name, followerPrefix) && !strings.Contains(metrics, "\n"+name+" ") {
			t.Errorf("a follower has no metric %s", name)
		}
	}
}

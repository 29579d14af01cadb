package certs

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/transport/certtest"
)

func TestFilesAreLookedAt(t *testing.T) {
	t.Parallel()
	ca := newCA(t, "one")
	node := certtest.NewFiles(t, nodeN1)
	now := time.Now()
	node.Put(ca.Issue(t, nodeN1, now.Add(-time.Second), now.Add(5*time.Second)), ca)
	store := run(t, load(t, node, io.Discard))
	node.Put(node.Issue(ca, time.Hour), ca)
	testkit.Await(t, "the new certificate is there", func() bool {
		own, _ := store.Current().Validity()
		return time.Until(own.Until) > time.Minute
	})
	for lifetime, want := range map[time.Duration]time.Duration{10 * time.Minute: 10 * time.Second, year: checkEvery} {
		node.Put(ca.Issue(t, nodeN1, now, now.Add(lifetime)), ca)
		testkit.Must(t, store.Renew(t.Context()))
		if got := store.untilCheck(); got != want {
			t.Errorf("a certificate for %v is checked every %v, want %v", lifetime, got, want)
		}
	}
}

func TestOnlyARequestedCheckLogsUnchangedFiles(t *testing.T) {
	t.Parallel()
	ca, node, lines := newCA(t, "one"), certtest.NewFiles(t, nodeN1), new(logLines)
	node.Put(node.Issue(ca, time.Hour), ca)
	store := load(t, node, lines)
	store.RenewedSince(t.Context(), store.Current())
	node.Put(node.Issue(ca, 2*time.Hour), ca)
	testkit.Must(t, store.Renew(t.Context()))
	testkit.Must(t, store.Renew(t.Context()))
	own, _ := store.Current().Validity()
	want := `unchanged" file=` + store.source.Cert + " until=" + own.Until.Format("2006-01-02T15:04:05")
	if got := lines.all(); len(got) != 2 || !strings.Contains(got[0], "certificates renewed") || !strings.Contains(got[1], want) {
		t.Errorf("got %q, want a renewal and then %q", got, want)
	}
}

func TestWrongFilesAreRefused(t *testing.T) {
	t.Parallel()
	ca, other := newCA(t, "one"), newCA(t, "two")
	node := certtest.NewFiles(t, nodeN1)
	good := node.Issue(ca, time.Hour)
	node.Put(good, ca)
	lines := new(logLines)
	store := run(t, load(t, node, lines))
	until, _ := store.Current().Validity()
	stranger := certtest.NewFiles(t, "manykv://a/node/n2")
	for _, test := range []struct {
		pair  certtest.Pair
		ca    *certtest.CA
		words string
	}{
		{certtest.Pair{Cert: node.Issue(ca, year).Cert, Key: good.Key}, ca, "private key does not match"},
		{certtest.Pair{Cert: "", Key: good.Key}, ca, "failed to find any PEM data"},
		{stranger.Issue(ca, year), ca, "is for manykv://a/node/n2, want manykv://a/node/n1"},
		{node.Issue(ca, -time.Hour), ca, "expired on"},
		{ca.Issue(t, nodeN1, time.Now().Add(time.Hour), time.Now().Add(year)), ca, "is not valid before"},
		{node.Issue(other, year), ca, "does not stand under"},
		{good, other, "does not stand under"},
		{good, &certtest.CA{}, "contains no PEM certificate"},
	} {
		node.Put(test.pair, test.ca)
		for range 3 {
			if err := store.Renew(t.Context()); err == nil || !strings.Contains(err.Error(), test.words) {
				t.Errorf("got %v, want %q", err, test.words)
			}
		}
		if own, _ := store.Current().Validity(); own != until {
			t.Errorf("%s: got a certificate until %s, want the old one", test.words, own.Until)
		}
	}
	if n := strings.Count(strings.Join(lines.all(), ""), "files rejected"); n == 0 || n > 8+1 { // a check may fall between two files
		t.Errorf("%d rejections were logged, want each once: %s", n, lines.all())
	}
}

// TestAllFilesAtOnce replaces the files as Kubernetes does, by changing the target of a link.
func TestAllFilesAtOnce(t *testing.T) {
	t.Parallel()
	ca, next := newCA(t, "one"), newCA(t, "two")
	node := certtest.NewFiles(t, nodeN1)
	mount := node.Dir
	for version, from := range []*certtest.CA{ca, next} {
		node.Dir = filepath.Join(mount, []string{"..1", "..2"}[version])
		testkit.Must(t, os.Mkdir(node.Dir, 0o700))
		node.Put(node.Issue(from, time.Hour), from)
	}
	testkit.Must(t, os.Symlink("..1", filepath.Join(mount, "..data")))
	node.Dir = filepath.Join(mount, "..data")
	store := run(t, load(t, node, io.Discard))
	testkit.Must(t, os.Symlink("..2", filepath.Join(mount, "..data_tmp")))
	testkit.Must(t, os.Rename(filepath.Join(mount, "..data_tmp"), node.Dir))
	testkit.Must(t, store.Renew(t.Context()))
	if got := store.Current().cas[0].Subject.CommonName; got != "two" {
		t.Errorf("trusts CA %q, want two", got)
	}
}

// Scripts wait for this line before they connect.
func TestARenewalIsLoggedWhenItIsInEffect(t *testing.T) {
	t.Parallel()
	ca := newCA(t, "one")
	node := certtest.NewFiles(t, nodeN1)
	node.Put(node.Issue(ca, time.Hour), ca)
	log := new(logLines)
	store := load(t, node, log)
	old := store.Current()
	log.onLine = func() {
		if store.Current() == old {
			t.Error("the renewal is logged while the old certificate is in use")
		}
	}
	next := *old
	store.Replace(old, &next)
	if len(log.all()) == 0 {
		t.Error("the renewal is not logged")
	}
}

package pki

import (
	"crypto"
	"crypto/x509"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/internal/testkit"
)

const oneDay = 24 * time.Hour

func renew(t *testing.T, dir string, names ...string) (left []error) {
	t.Helper()
	ca, err := OpenCA(CAFiles{Dir: dir})
	testkit.Must(t, err)
	pairs, left, err := ca.Pairs(dir, names)
	testkit.Must(t, err)
	for _, pair := range pairs {
		testkit.Must(t, ca.Renew(pair, dir))
	}
	return left
}

func TestRenew(t *testing.T) {
	dir := newCA(t)
	testkit.Must(t, IssueNode(dir, "n1", []string{"127.0.0.1", "n1.example"}))
	testkit.Must(t, IssueClient(dir, "c1"))
	testkit.Must(t, os.Chmod(filepath.Join(dir, "n1.key"), 0o640)) // readable for the group of a service
	if os.Geteuid() == 0 {                                         // root may renew for another user
		testkit.Must(t, os.Chown(filepath.Join(dir, "n1.key"), 7, 8))
	}
	testkit.Must(t, os.Remove(filepath.Join(dir, "c1.key"))) // it was moved to its host
	overwrite(t, dir, "web.crt", readAll(t, dir)["ca.crt"])  // not a manykv certificate
	overwrite(t, dir, "old.crt", readAll(t, newCA(t))["ca.crt"])
	strange := newCA(t)
	testkit.Must(t, IssueNode(strange, "n9", nil))
	overwrite(t, dir, "n9.crt", readAll(t, strange)["n9.crt"]) // signed by a CA that is not trusted here
	testkit.Must(t, os.Symlink("n1.crt", filepath.Join(dir, "n2.crt")))
	before, files := load(t, dir, "n1"), readAll(t, dir)

	left := renew(t, dir)
	words := []string{"n2.crt is a link to n1.crt", "n9.crt was signed by", "old.crt: not a manykv certificate", "web.crt: not a manykv certificate"}
	if len(left) != len(words) {
		t.Fatalf("left %v, want %q", left, words)
	}
	for i, err := range left {
		if !strings.Contains(err.Error(), words[i]) {
			t.Errorf("left: %v, want %q", err, words[i])
		}
	}
	after := load(t, dir, "n1")
	if before.Equal(after) || reflect.DeepEqual(before.PublicKey, after.PublicKey) {
		t.Error("want a new certificate with a new key")
	}
	for what, same := range map[string]bool{
		"subject":    before.Subject.String() == after.Subject.String(),
		"identity":   reflect.DeepEqual(before.URIs, after.URIs),
		"DNS names":  reflect.DeepEqual(before.DNSNames, after.DNSNames),
		"addresses":  reflect.DeepEqual(before.IPAddresses, after.IPAddresses),
		"usages":     before.KeyUsage == after.KeyUsage && reflect.DeepEqual(before.ExtKeyUsage, after.ExtKeyUsage),
		"extensions": len(before.Extensions) == len(after.Extensions),
	} {
		if !same {
			t.Errorf("%s: got %+v, want %+v", what, after, before)
		}
	}
	testkit.Must(t, verify(t, dir, after, x509.ExtKeyUsageServerAuth))
	load(t, dir, "c1") // the pair has a key again
	for file, mode := range map[string]os.FileMode{"n1.key": 0o640, "n1.crt": 0o644, "c1.key": 0o600} {
		if info, err := os.Lstat(filepath.Join(dir, file)); err != nil || info.Mode() != mode {
			t.Errorf("%s: got mode %v, %v, want %v", file, info.Mode(), err, mode)
		}
	}
	if info, err := os.Stat(filepath.Join(dir, "n1.key")); err != nil {
		t.Error(err)
	} else if owner := info.Sys().(*syscall.Stat_t); os.Geteuid() == 0 && (owner.Uid != 7 || owner.Gid != 8) {
		t.Errorf("n1.key belongs to %d:%d, want 7:8 as before", owner.Uid, owner.Gid)
	}
	now := readAll(t, dir)
	for _, name := range []string{"ca.crt", "ca.key", "gossip.key", "web.crt", "old.crt", "n9.crt"} {
		if now[name] != files[name] {
			t.Errorf("%s has changed", name)
		}
	}
	if len(now) != len(files)+1 { // c1.key
		t.Errorf("got %d files, want %d", len(now), len(files)+1)
	}

	ca, err := OpenCA(CAFiles{Dir: dir})
	testkit.Must(t, err)
	pairs, _, err := ca.Pairs(dir, []string{"n1"})
	testkit.Must(t, err)
	out := filepath.Join(t.TempDir(), "next")
	testkit.Must(t, ca.Renew(pairs[0], out))
	if load(t, out, "n1").Equal(after) || !load(t, dir, "n1").Equal(after) {
		t.Error("want the new pair elsewhere, and the old one where it was")
	}
	if err := ca.Renew(pairs[0], out); err == nil || !strings.Contains(err.Error(), "never overwritten") {
		t.Errorf("again: got %v, want it refused", err)
	}
	for _, name := range []string{"ca", "../n1", "n1.crt", "none"} {
		if pairs, left, err := ca.Pairs(dir, []string{name}); err != nil || len(pairs) != 0 || len(left) != 1 {
			t.Errorf("%q: got %v, %v, %v, want it left", name, pairs, left, err)
		}
	}
}

// The files that a crash leaves can be used at once, and are cleaned up by the next renewal.
func TestCrashWhileAPairIsExchanged(t *testing.T) {
	t.Parallel()
	dir := newCA(t)
	testkit.Must(t, IssueNode(dir, "n1", nil))
	files := len(readAll(t, dir))
	ca, err := OpenCA(CAFiles{Dir: dir})
	testkit.Must(t, err)
	steps := len((&exchange{}).steps())
	for done := range steps + 1 {
		old := load(t, dir, "n1")
		template := newTemplate(leafLife)
		template.URIs = old.URIs
		made, err := ca.sign(template)
		testkit.Must(t, err)
		x := &exchange{dir: dir, name: "n1", cert: made.cert, key: made.key}
		for _, step := range x.steps()[:done] {
			testkit.Must(t, step())
		}
		want := old
		if done >= steps-1 { // the last step but one changes the pair, the last cleans up
			want = made.leaf
		}
		if got := load(t, dir, "n1"); !got.Equal(want) { // load fails if the key does not match
			t.Errorf("after %d steps: got the certificate %v, want %v", done, got.SerialNumber, want.SerialNumber)
		}
		renew(t, dir, "n1")
		if got := load(t, dir, "n1"); got.Equal(old) || got.Equal(made.leaf) {
			t.Errorf("after %d steps: the pair could not be renewed again", done)
		}
		if info, err := os.Lstat(filepath.Join(dir, "n1.key")); err != nil || !info.Mode().IsRegular() || len(readAll(t, dir)) != files {
			t.Errorf("after %d steps: something was left behind", done)
		}
	}
}

func TestReadersSeeWholeFiles(t *testing.T) {
	t.Parallel()
	dir := newCA(t)
	testkit.Must(t, IssueNode(dir, "n1", nil))
	var reader sync.WaitGroup
	done := make(chan struct{})
	pairs, again := 0, 0
	reader.Go(func() {
		for {
			select {
			case <-done:
				return
			default:
			}
			certs, err := readCerts(filepath.Join(dir, "n1.crt"))
			var keys []crypto.Signer
			if err == nil {
				keys, err = readKeys(filepath.Join(dir, "n1.key"))
			}
			switch {
			case errors.Is(err, fs.ErrNotExist):
				again++
			case err != nil || len(certs) != 1:
				t.Errorf("got %d certificates, %v", len(certs), err)
				return
			case !fits(keys[0], certs[0]):
				again++
			}
			pairs++
		}
	})
	const times = 10
	for range times {
		renew(t, dir)
	}
	close(done)
	reader.Wait()
	if pairs == 0 || again > 2*times {
		t.Errorf("%d of %d pairs had to be read again, want two for each of %d renewals at most", again, pairs, times)
	}
}

func TestOnlyOneRenewsAtATime(t *testing.T) {
	dir := newCA(t)
	testkit.Must(t, IssueNode(dir, "n1", nil))
	unlock, err := lockDir(dir)
	testkit.Must(t, err)
	defer unlock()
	ca, err := OpenCA(CAFiles{Dir: dir})
	testkit.Must(t, err)
	pairs, _, err := ca.Pairs(dir, nil)
	testkit.Must(t, err)
	if err := ca.Renew(pairs[0], dir); err == nil || !strings.Contains(err.Error(), "another program") {
		t.Errorf("got %v, want it refused", err)
	}
}

// A cluster whose certificates are maintained for 25 years, followed by twelve years without
// maintenance.
func TestYears(t *testing.T) {
	testkit.Slow(t)
	t.Parallel()
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		testkit.Must(t, NewCA(dir, "prod-1"))
		testkit.Must(t, IssueNode(dir, "n1", nil))
		names := []string{"n1"}
		wantTrusted := func(when string, cas []*x509.Certificate) {
			t.Helper()
			for _, name := range names {
				if err := verifyChain(load(t, dir, name), nil, cas); err != nil {
					t.Fatalf("%s, %s: %v", name, when, err)
				}
			}
		}
		const months = 25 * 12
		changes := 0
		before, err := readCerts(filepath.Join(dir, "ca.crt"))
		testkit.Must(t, err)
		for month := range months {
			if month == 2 { // a pair that is due, every ninth month, when the CA is, in month 110
				names = append(names, "n2")
				testkit.Must(t, IssueNode(dir, "n2", nil))
			}
			testkit.Must(t, Maintain(dir))
			wantTrusted("by one who has read ca.crt a month ago", before)
			cas, err := readCerts(filepath.Join(dir, "ca.crt"))
			testkit.Must(t, err)
			if len(cas) > 2 {
				t.Fatalf("got %d CAs, want no more than two", len(cas))
			}
			if !cas[len(cas)-1].Equal(before[len(before)-1]) {
				changes++
			}
			time.Sleep(30 * oneDay)
			wantTrusted("a month later", cas)
			before = cas
		}
		if changes != 2 {
			t.Errorf("got %d new CAs in 25 years, want 2", changes)
		}
		time.Sleep(12 * 365 * oneDay)
		testkit.Must(t, Maintain(dir))
		cas, err := readCerts(filepath.Join(dir, "ca.crt"))
		testkit.Must(t, err)
		wantTrusted("after a long rest", cas)
	})
}

func TestList(t *testing.T) {
	dir, other := t.TempDir(), t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		testkit.Must(t, NewCA(dir, "prod-1"))
		testkit.Must(t, NewCA(other, "prod-1"))
		testkit.Must(t, IssueNode(dir, "n1", nil))
		testkit.Must(t, IssueClient(other, "c1"))
		of := func(dir string) string { return fingerprint(load(t, dir, "ca")) }
		for _, name := range []string{"c1.crt", "c1.key"} {
			overwrite(t, dir, name, readAll(t, other)[name])
		}
		listed, left, err := List(dir)
		testkit.Must(t, err)
		if len(left) != 0 || len(listed) != 3 {
			t.Fatalf("got %+v, %v, want 3", listed, left)
		}
		ca := listed[0]
		client := listed[1]
		node := listed[2]
		if want := (Listed{File: filepath.Join(dir, "ca.crt"), Role: "ca", Name: "manykv CA of prod-1", Cluster: "prod-1", Ends: time.Date(2009, 12, 29, 0, 0, 0, 0, time.UTC), Days: 3650, CA: of(dir)}); ca != want {
			t.Errorf("got %+v, want %+v", ca, want)
		}
		if want := (Listed{File: filepath.Join(dir, "n1.crt"), Role: "node", Name: "n1", Cluster: "prod-1", Ends: time.Date(2000, 12, 31, 0, 0, 0, 0, time.UTC), Days: 365, CA: of(dir)}); node != want {
			t.Errorf("got %+v, want %+v", node, want)
		}
		if client.CA != "" || !strings.Contains(client.Warning, "not trusted by ca.crt") {
			t.Errorf("got %+v, want it not to be trusted", client)
		}
		overwrite(t, dir, "ca.crt", readAll(t, dir)["ca.crt"]+readAll(t, other)["ca.crt"])
		overwrite(t, dir, "c1.key", readAll(t, dir)["n1.key"])
		overwrite(t, dir, "x.crt", "x")
		listed, left, err = List(dir)
		testkit.Must(t, err)
		if len(listed) != 4 || listed[1].CA != of(other) || listed[2].CA != of(other) || listed[2].Warning != "c1.key belongs to another certificate" {
			t.Errorf("two CAs: got %+v", listed)
		}
		if len(left) != 1 || !strings.Contains(left[0].Error(), "x.crt") {
			t.Errorf("left %v, want x.crt", left)
		}
		for _, stage := range []struct {
			left    time.Duration
			warning string
		}{
			{31 * oneDay, ""}, {29 * oneDay, "ends within 30 days"}, {8 * oneDay, "ends within 30 days"}, {6 * oneDay, "ends within 7 days"},
			{time.Hour, "ends within a day"}, {-time.Hour, "ended"},
		} {
			time.Sleep(time.Until(node.Ends.Add(-stage.left)))
			listed, _, err := List(dir)
			testkit.Must(t, err)
			if got := listed[3]; got.Warning != stage.warning || got.Days != int(stage.left/oneDay) {
				t.Errorf("%v left: got %d days, %q, want %q", stage.left, got.Days, got.Warning, stage.warning)
			}
		}
	})
}

func TestGossipKeyIsShared(t *testing.T) {
	from, to := newCA(t), filepath.Join(t.TempDir(), "n1")
	testkit.Must(t, ShareGossipKey(from, to))
	testkit.Must(t, ShareGossipKey(from, to)) // the same
	testkit.Must(t, ShareGossipKey(from, from))
	testkit.Must(t, ShareGossipKey(t.TempDir(), to)) // there is one
	if readAll(t, from)["gossip.key"] != readAll(t, to)["gossip.key"] {
		t.Error("want the same key")
	}
	if err := ShareGossipKey(newCA(t), to); err == nil || !strings.Contains(err.Error(), "never overwritten") {
		t.Errorf("another key: got %v, want it refused", err)
	}
	if err := ShareGossipKey(t.TempDir(), t.TempDir()); !os.IsNotExist(err) && !strings.Contains(err.Error(), "no such file") {
		t.Errorf("no key: got %v", err)
	}
}

package pki

import (
	"crypto/x509"
	"errors"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/internal/testkit"
)

// reader is a node whose files are as they were at some time during the last day, like those of a
// pod.
type reader struct {
	name string
	lag  time.Duration
	cas  []*x509.Certificate
	pair []*x509.Certificate
}

func (r *reader) read(t *testing.T, files map[string][]byte) {
	t.Helper()
	var err error
	r.cas, err = parseCerts(files["ca.crt"])
	testkit.Must(t, err)
	r.pair, err = parseCerts(files[r.name+".crt"])
	testkit.Must(t, err)
}

// everybody fails the test unless all nodes trust each other.
func everybody(t *testing.T, when string, readers []*reader) {
	t.Helper()
	for _, one := range readers {
		for _, other := range readers {
			if err := verifyChain(one.pair[0], one.pair[1:], other.cas); err != nil {
				t.Fatalf("%s, %v: %s is not believed by %s: %v", when, time.Now(), one.name, other.name, err)
			}
		}
	}
}

// TestASafeForYears maintains the certificates of three nodes for 25 years, in which the CA is
// replaced twice. One node loads supplied files at once, the others hours later, and all trust each
// other all the time. Then twelve years without maintenance follow.
func TestASafeForYears(t *testing.T) {
	testkit.Slow(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s, err := NewSafe("prod")
		testkit.Must(t, err)
		nodes := []string{"n1", "n2", "n3"}
		readers := []*reader{{name: "n1"}, {name: "n2", lag: 5 * time.Hour}, {name: "n3", lag: stepWait - time.Minute}}
		files := make(map[string][]byte)
		var steps []string
		look := func() []string {
			s, err = OpenSafe("prod", maps.Clone(s.Files)) // as in another process
			testkit.Must(t, err)
			did, err := s.ChangeCA(false)
			testkit.Must(t, err)
			if did != "" {
				steps = append(steps, did)
			}
			made, err := s.SupplyNodes(files, nodes)
			testkit.Must(t, err)
			_, err = s.Supplied()
			testkit.Must(t, err)
			return made
		}
		look()
		gossip := string(files["gossip.key"])
		for _, r := range readers {
			r.read(t, files)
		}
		for end := time.Now().AddDate(25, 0, 0); time.Now().Before(end); {
			day := time.Now()
			if made := look(); len(made) > 0 {
				for _, r := range readers {
					time.Sleep(time.Until(day.Add(r.lag)))
					r.read(t, files)
					everybody(t, r.name+" has read "+strings.Join(made, ", "), readers)
				}
				look() // run by hand: nothing may happen too early
			}
			next := day.Add(24 * time.Hour)
			if len(steps)%3 == 0 { // only every tenth day, to save the test's time
				next = day.Add(240 * time.Hour)
			}
			time.Sleep(time.Until(next))
		}
		three := []string{"there is a new CA, trusted beside the old one", "the new CA signs from now on", "the old CA is trusted no more"}
		if want := append(three, three...); !slices.Equal(steps, want) {
			t.Errorf("got steps\n%s\nwant\n%s", strings.Join(steps, "\n"), strings.Join(want, "\n"))
		}
		everybody(t, "after 25 years", readers)
		time.Sleep(12 * 365 * 24 * time.Hour)
		look()
		for _, r := range readers {
			r.read(t, files)
		}
		everybody(t, "after a long rest", readers)
		if got := string(files["gossip.key"]); got != gossip || len(readers[0].cas) != 1 {
			t.Errorf("got %d CAs and gossip key %q, want one and %q", len(readers[0].cas), got, gossip)
		}
	})
}

// TestACAIsChangedWhenAsked: its key may have been stolen.
func TestACAIsChangedWhenAsked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, err := NewSafe("prod")
		testkit.Must(t, err)
		files := make(map[string][]byte)
		made, err := s.SupplyClient(files, "client")
		testkit.Must(t, err)
		if want := []string{"ca.crt", "client.crt"}; !slices.Equal(made, want) || files["gossip.key"] != nil {
			t.Errorf("made %q, want %q", made, want)
		}
		old := string(files["ca.crt"])
		did, err := s.ChangeCA(true)
		testkit.Must(t, err)
		if did == "" {
			t.Error("nothing was changed")
		}
		if _, err := s.ChangeCA(true); !errors.Is(err, ErrChanging) {
			t.Errorf("asked twice: got %v", err)
		}
		for range 10 { // the files are not supplied for some days: the next step has to wait
			time.Sleep(24 * time.Hour)
			if did, err := s.ChangeCA(false); did != "" || err != nil {
				t.Fatalf("got %q, %v before anybody had the new CA", did, err)
			}
		}
		for range 2 {
			_, err = s.SupplyClient(files, "client")
			testkit.Must(t, err)
			if changed, err := s.Supplied(); !changed || err != nil {
				t.Errorf("supplied: got %v, %v", changed, err)
			}
			time.Sleep(24 * time.Hour)
			if did, err := s.ChangeCA(false); did == "" || err != nil {
				t.Fatalf("got %q, %v, want a step", did, err)
			}
		}
		_, err = s.SupplyClient(files, "client")
		testkit.Must(t, err)
		if changed, err := s.Supplied(); changed || err != nil {
			t.Errorf("there is nothing more to wait for: got %v, %v", changed, err)
		}
		cas, err := parseCerts(files["ca.crt"])
		testkit.Must(t, err)
		if len(cas) != 1 || strings.Contains(string(files["ca.crt"]), old) || s.Files["next.key"] != nil {
			t.Errorf("got %d CAs, want the new one alone", len(cas))
		}
	})
}

// TestASafeMendsWhatItSupplied: only pairs that are damaged, belong to another identity or are due
// are replaced.
func TestASafeMendsWhatItSupplied(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, err := NewSafe("prod")
		testkit.Must(t, err)
		files, nodes := make(map[string][]byte), []string{"n1", "n2", "n3", "n4", "n5"}
		_, err = s.SupplyNodes(files, nodes)
		testkit.Must(t, err)
		files["n1.crt"] = files["n1.crt"][:100]
		files["n2.key"] = files["n3.key"]
		files["n4.crt"], files["n4.key"] = files["n5.crt"], files["n5.key"]
		files["own"] = []byte("of somebody")
		made, err := s.SupplyNodes(files, nodes)
		testkit.Must(t, err)
		if want := []string{"n1.crt", "n2.crt", "n4.crt"}; !slices.Equal(made, want) || string(files["own"]) != "of somebody" {
			t.Errorf("made %q, want %q", made, want)
		}
		time.Sleep(240 * oneDay) // the certificate lasts 365 days
		made, err = s.SupplyNodes(files, nodes)
		testkit.Must(t, err)
		if len(made) > 0 {
			t.Errorf("made %q, and more than a third of their time is left", made)
		}
		time.Sleep(5 * oneDay)
		made, err = s.SupplyNodes(files, append(nodes, "n6"))
		testkit.Must(t, err)
		if len(made) != 6 {
			t.Errorf("made %q, want all", made)
		}
		for want, hosts := range [][]string{nil, {"kv", "*.example.com", "10.0.0.1"}} {
			made, err := s.SupplyNodes(files, nodes, hosts...)
			testkit.Must(t, err)
			if again, err := s.SupplyNodes(files, nodes, hosts...); err != nil || len(made) != want*len(nodes) || len(again) != 0 {
				t.Errorf("hosts %q: made %q, then %q, %v, want all pairs once", hosts, made, again, err)
			}
		}
	})
}

func TestASafeThatCannotBe(t *testing.T) {
	if _, err := NewSafe("Prod"); err == nil {
		t.Error("want the name refused")
	}
	s, err := NewSafe("prod")
	testkit.Must(t, err)
	if _, err := s.SupplyNodes(make(map[string][]byte), []string{"gossip"}); err == nil {
		t.Error("want the node's name refused")
	}
	other, err := NewSafe("prod")
	testkit.Must(t, err)
	for says, edit := range map[string]func(map[string][]byte){
		"gossip.key is missing": func(files map[string][]byte) { delete(files, "gossip.key") },
		"ca.key is not the key": func(files map[string][]byte) { files["ca.key"] = other.Files["ca.key"] },
		"ca.crt: holds no PEM":  func(files map[string][]byte) { files["ca.crt"] = []byte("x") },
	} {
		files := maps.Clone(s.Files)
		edit(files)
		if _, err := OpenSafe("prod", files); err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("got %v, want %q", err, says)
		}
	}
	if _, err := OpenSafe("shop", s.Files); err == nil || !strings.Contains(err.Error(), `of cluster "prod", not of "shop"`) {
		t.Errorf("got %v, want another cluster's CA refused", err)
	}
}

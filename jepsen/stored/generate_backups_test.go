//go:build linux

package stored

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"filippo.io/age"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/jepsen/testbed"
)

const (
	plainArchive     = "archive"
	encryptedArchive = "encrypted-archive"
	identityFile     = "test-only.agekey"
)

// backUp makes a single backup. Before there were backups, users kept exports.
func (g *generator) backUp() backup {
	b := backup{Name: "backup", Path: "cluster.backup", Want: g.clone(g.t)}
	if g.format >= formatTTLs {
		g.run("backup", filepath.Join(g.dir, b.Path))
		return b
	}
	b.Name, b.Path, b.Export = "export", "export.ndjson", mainBucket
	b.Want.Buckets = map[string]*bucket{b.Export: b.Want.Buckets[b.Export]}
	g.run("export", b.Export, filepath.Join(g.dir, b.Path))
	return b
}

// archive runs a plain and an encrypted continuous backup during two steps. It returns the moments after each.
func (g *generator) archive(first, second func()) []backup {
	key, err := age.GenerateX25519Identity()
	testkit.Must(g.t, err)
	testkit.Must(g.t, os.WriteFile(filepath.Join(g.dir, identityFile), []byte(key.String()+"\n"), 0o600))
	var followers []*testbed.Process
	for name, flags := range map[string][]string{plainArchive: nil, encryptedArchive: {"--encrypt-to", key.Recipient().String()}} {
		args := append([]string{"backup", filepath.Join(g.dir, name) + "/", "--follow", "--interval", "2s"}, flags...)
		follower := g.process(name, nil, args...)
		testkit.Must(g.t, follower.Start())
		followers = append(followers, follower)
	}
	g.awaitMoment()

	first()
	earlier := backup{Name: "earlier-moment", Path: plainArchive, At: g.awaitMoment().Format(time.RFC3339Nano), Want: g.clone(g.t)}
	g.awaitMoment() // so that the next writes are clearly later
	second()
	g.awaitMoment()
	for _, follower := range followers {
		testkit.Must(g.t, follower.Stop(testbed.StopTime))
		testkit.Must(g.t, follower.Deaths())
	}
	return []backup{
		earlier,
		{Name: plainArchive, Path: plainArchive, Want: g.clone(g.t)},
		{Name: encryptedArchive, Path: encryptedArchive, Identity: identityFile, Want: g.clone(g.t)},
	}
}

// awaitMoment returns a moment that is clearly after the last write, once both archives can restore it.
func (g *generator) awaitMoment() time.Time {
	moment := time.Now().Add(time.Second).UTC()
	for _, name := range []string{plainArchive, encryptedArchive} {
		g.await(func() error {
			out, err := g.try("", "backup", filepath.Join(g.dir, name)+"/", "--list", "--json")
			if err != nil {
				return err
			}
			var list struct {
				Periods []struct{ To time.Time }
			}
			testkit.Must(g.t, json.Unmarshal([]byte(out), &list))
			if len(list.Periods) > 1 {
				g.t.Fatalf("%s has a gap, so a restore would skip changes: %s", name, out)
			}
			if len(list.Periods) == 0 || list.Periods[0].To.Before(moment) {
				return fmt.Errorf("%s has not reached %v: %s", name, moment, out)
			}
			return nil
		})
	}
	return moment
}

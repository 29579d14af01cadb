//go:build linux

package stored

import (
	"context"
	"fmt"
	"slices"
	"testing"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/jepsen/testbed"
)

// A release that is being published gets its data together with its place in testbed.Releases.
func TestEveryReleaseHasData(t *testing.T) {
	all, newest := releases(t), testbed.ReleaseNumber(testbed.Releases[len(testbed.Releases)-1])
	at := slices.IndexFunc(all, func(r release) bool { return r.number == newest })
	if at < 0 {
		t.Fatalf("the table in CHANGELOG.md lacks release %s", newest)
	}
	for _, r := range all[at:] {
		if !slices.Contains(storedNames(t), r.number) {
			t.Errorf("testdata lacks release %s: run make stored-data RELEASE=%[1]s", r.number)
		}
	}
}

func TestStoredData(t *testing.T) {
	testkit.Slow(t)
	testkit.UsesSources(t)
	testkit.SkipIfShort(t)
	program, err := testbed.Build(t.Context(), t.TempDir(), "", false)
	testkit.Must(t, err)
	for _, s := range scenarios {
		t.Run(s.data+"-"+s.name, func(t *testing.T) {
			t.Parallel()
			dir, m := unpack(t, s.data)
			s.run(t, setupOf(program, dir, m), m)
		})
	}
	for _, name := range storedNames(t) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir, m := unpack(t, name)
			t.Run("directories", func(t *testing.T) {
				t.Parallel()
				openDirectories(t, program, dir, m)
			})
			for _, b := range m.Backups {
				t.Run(b.Name, func(t *testing.T) {
					t.Parallel()
					restore(t, program, dir, m, b)
				})
			}
		})
	}
}

// setupOf describes the nodes whose directories are in dir.
func setupOf(program testbed.Program, dir string, m *manifest) testbed.Setup {
	boltdb := map[int][]string{boltNode: {"MANYKV_LOG_STORE=" + logStore(boltNode)}}
	return testbed.Setup{Program: program, Dir: dir, Nodes: len(m.Disks), Zones: true, NodeEnv: boltdb}
}

// openDirectories starts the killed nodes together. After some writes, it kills and starts them once more, so that
// they read what this version has made of their directories.
func openDirectories(t *testing.T, program testbed.Program, dir string, m *manifest) {
	compareDisks(t, program, dir, m)
	s := form(t, setupOf(program, dir, m), m)
	s.compare(t, m.Killed)
	s.compareReplicas(t)
	if t.Failed() {
		return
	}
	s.write(t, m.Killed)
	testkit.Must(t, testbed.KillNodes(s.Nodes...))
	testkit.Must(t, testbed.StartNodes(s.Nodes...))
	s.compare(t, m.Killed)
	s.compareReplicas(t)
	for _, node := range s.Nodes {
		testkit.Must(t, node.Deaths())
	}
}

// compareDisks checks that this version finds the same rows and log entries as the release. A running cluster would
// hide a node that misreads its log, because the others would send it the entries again.
func compareDisks(t *testing.T, program testbed.Program, dir string, m *manifest) {
	for i, want := range m.Disks {
		got, _ := readDisk(t, program.Path, dir, i)
		if !slices.Equal(got.Tables, want.Tables) {
			t.Errorf("the tables of %s have %+v, want %+v", testbed.NodeName(i), got.Tables, want.Tables)
		}
		// A release may print one line for an entry, or one for each of its commands.
		if got, want := slices.Compact(got.Log), slices.Compact(want.Log); !slices.Equal(got, want) {
			t.Errorf("the log of %s has %d entries, which differ from the %d that the release found", testbed.NodeName(i), len(got), len(want))
		}
	}
}

// compareReplicas waits for the newest format. The replicas must then be equal, without having been repaired.
func (s *site) compareReplicas(t *testing.T) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), waitTime)
	defer cancel()
	testkit.Must(t, testbed.Poll(ctx, func() error {
		return testbed.EachStatus(ctx, s.client, func(n client.Status) error {
			if n.Status.Repairs > 0 {
				t.Fatalf("%s took its data for damaged, and has replaced it", n.Node)
			}
			if n.Status.ClusterVersion != codec.NewestVersion {
				return fmt.Errorf("%s has format %d, want %d", n.Node, n.Status.ClusterVersion, codec.NewestVersion)
			}
			return nil
		})
	}))
	testkit.Must(t, testbed.AwaitWhole(ctx, s.client))
	testkit.Must(t, testbed.SameHashes(ctx, s.client))
}

// write changes the old data, and want with it.
func (s *site) write(t *testing.T, want state) {
	t.Helper()
	ctx := t.Context()
	// The new bucket would have pairs if it got the ID of an old one.
	testkit.Must(t, s.client.CreateBucket(ctx, "new"))
	want.Buckets["new"] = &bucket{Pairs: make(map[string]*pair)}
	for name, contents := range want.Buckets {
		b, err := s.client.Bucket(ctx, name)
		testkit.Must(t, err)
		testkit.Must(t, b.Expiring(decade).Set(ctx, "new", []byte(name)))
		contents.Pairs["new"] = &pair{Value: []byte(name), TTL: decade}
	}

	b, err := s.client.Bucket(ctx, mainBucket)
	testkit.Must(t, err)
	pairs := want.Buckets[mainBucket].Pairs
	_, err = b.Increment(ctx, counterKey, 1)
	testkit.Must(t, err)
	pairs[counterKey] = pairs[counterKey].plus(1)
	for _, r := range []round{flushed, logged} {
		old := pairs[r.name("swapped")].Version
		version, err := b.CompareAndSwap(ctx, r.name("swapped"), old, []byte("new"))
		if err != nil || version <= old {
			t.Fatalf("a swap of version %d: got version %d, %v; want a higher one", old, version, err)
		}
		pairs[r.name("swapped")] = &pair{Value: []byte("new"), Version: version}
		testkit.Must(t, b.Delete(ctx, r.name("large")))
		pairs[r.name("large")] = nil
	}

	testkit.Must(t, s.client.RenameBucket(ctx, "recreated", "renamed"))
	want.Buckets["renamed"] = want.Buckets["recreated"]
	delete(want.Buckets, "recreated")
}

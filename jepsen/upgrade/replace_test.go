//go:build linux

package upgrade

import (
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/jepsen/testbed"
	"github.com/manykv/manykv/jepsen/workload"
	"github.com/manykv/manykv/kv"
)

// replacedBucket is the bucket of Redis database 0.
const replacedBucket = "sessions"

// getManyFunc is the method getMany of a batcher.
type getManyFunc func(bucket string, keys []string) ([]string, error)

// replace replaces a bucket that programs have opened in the release's format. Current programs follow its name.
// Released ones are refused until they open it again.
func (p *pair) replace(t *testing.T) {
	service := build(t, p.release, "service")
	s := &site{programs: programs{pair: p}, t: t, dir: t.TempDir()}
	s.cluster = formIn(t, testbed.Setup{Program: p.release, Dir: s.dir, Nodes: nodes, API: true, RedisDatabases: "0=" + replacedBucket})
	s.nodes, s.config = s.cluster.Nodes, s.path("app.toml")
	s.must(s.cluster.WriteClientConfig(s.config))
	s.admin = dial(t, s.cluster, testbed.AnyNode)
	rise(t, s.admin, formats[p.release.Release])
	s.loadBucket(replacedBucket)
	s.loadBucket("early")

	current := map[string]getManyFunc{"Go": s.handleReader(testbed.AnyNode), "Go through a node": s.handleReader(0)}
	released := make(map[string]httpBatcher)
	for _, mode := range []string{"direct", "through"} {
		url := s.serve(mode, func(addr string) *exec.Cmd { return exec.Command(service, s.config, addr, mode) })
		released[mode] = httpBatcher{s, url}
		s.awaitContents(mode, released[mode].getMany, replacedBucket)
	}
	for _, node := range s.nodes {
		s.awaitSwitchRefusal("early")
		s.must(testbed.Update(node, p.today, false))
		whole(t, s.admin)
		current["HTTP via "+node.Name] = httpBatcher{s, "http://" + node.API}.getMany
		current["Redis via "+node.Name] = redisBatcher{s, node.Redis}.getMany
		for name, read := range current {
			s.awaitContents(name, read, replacedBucket)
		}
	}
	s.must(s.cluster.Upgrade(t.Context(), s.admin, nil, nil))

	s.loadBucket("second")
	s.loadBucket("third")
	for _, step := range []struct{ with, keepAs, want string }{
		{with: "second", keepAs: "previous", want: "second"},
		{with: "previous", want: replacedBucket},
		{with: "third", want: "third"},
	} {
		s.must(s.admin.ReplaceBucket(t.Context(), replacedBucket, step.with, kv.ReplaceOptions{KeepAs: step.keepAs}))
		for name, read := range current {
			values, err := read(replacedBucket, numbered("k", callerKeys))
			s.must(err)
			s.checkContents(name, values, step.want)
		}
		for mode, program := range released {
			s.awaitStaleHandle(mode, program)
			_, _, err := s.request("POST", program.url+"/reopen", "")
			s.must(err)
			s.awaitContents(mode, program.getMany, step.want)
		}
	}
}

// loadBucket creates a bucket whose values have its first name.
func (s *site) loadBucket(name string) {
	s.eventually(func() error { return testbed.CreateBucket(s.t.Context(), s.admin, name, kv.BucketOptions{}) })
	var pairs []kv.Pair
	for _, key := range numbered("k", callerKeys) {
		pairs = append(pairs, kv.Pair{Key: key, Value: []byte(valueIn(name, key))})
	}
	s.must(s.bucket(s.admin, name).SetMany(s.t.Context(), pairs))
}

// handleReader opens the bucket once, with a new client.
func (s *site) handleReader(node int) getManyFunc {
	b := s.bucket(dial(s.t, s.cluster, node), replacedBucket)
	return func(_ string, keys []string) ([]string, error) {
		pairs, err := b.GetMany(s.t.Context(), keys)
		values := make([]string, len(pairs))
		for i, p := range pairs {
			if p != nil {
				values[i] = string(p.Value)
			}
		}
		return values, err
	}
}

// awaitContents checks the first successful read.
func (s *site) awaitContents(reader string, read getManyFunc, loadedAs string) {
	s.t.Helper()
	var values []string
	s.eventually(func() (err error) {
		values, err = read(replacedBucket, numbered("k", callerKeys))
		return err
	})
	s.checkContents(reader, values, loadedAs)
}

func (s *site) checkContents(reader string, values []string, loadedAs string) {
	s.t.Helper()
	if want := numbered(valueIn(loadedAs, "k"), callerKeys); !slices.Equal(values, want) {
		s.t.Fatalf("%s: got %q, want %q", reader, values, want)
	}
}

// awaitSwitchRefusal checks that a cluster with released nodes says why it replaces no bucket. An election may cause other errors first.
func (s *site) awaitSwitchRefusal(with string) {
	for _, c := range []*client.Client{s.admin, dial(s.t, s.cluster, 0), dial(s.t, s.cluster, nodes-1)} {
		var err error
		s.eventually(func() error {
			err = c.ReplaceBucket(s.t.Context(), replacedBucket, with, kv.ReplaceOptions{})
			if workload.Explained(err) {
				return err
			}
			return nil
		})
		if want := fmt.Sprint("format version ", kv.SwitchVersion); !errors.Is(err, kv.ErrInvalid) || !strings.Contains(err.Error(), want) {
			s.t.Errorf("a replacement beside released nodes: got %v, want a refusal that names %s", err, want)
		}
	}
}

// awaitStaleHandle checks that a released program can neither read nor write any key. Its short calls may time out first.
func (s *site) awaitStaleHandle(name string, program httpBatcher) {
	for keys := range slices.Chunk(numbered("k", callerKeys), 1) {
		s.eventually(func() error {
			_, readErr := program.getMany(replacedBucket, keys)
			for _, err := range []error{readErr, program.setMany(replacedBucket, keys)} {
				if err == nil {
					s.t.Fatalf("%s: the old handle works for %q, want %q", name, keys, kv.ErrNoSuchStore)
				} else if !strings.Contains(err.Error(), kv.ErrNoSuchStore.Error()) {
					return fmt.Errorf("%s: got %w, want %w", name, err, kv.ErrNoSuchStore)
				}
			}
			return nil
		})
	}
}

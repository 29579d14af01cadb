//go:build linux

package stored

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"filippo.io/age"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/jepsen/testbed"
)

// continueArchive migrates a cluster, and has a continuous backup of this version continue the release's archive.
// The moments of both must restore.
func continueArchive(name string) func(*testing.T, testbed.Setup, *manifest) {
	return func(t *testing.T, setup testbed.Setup, m *manifest) {
		s, path := form(t, setup, m), filepath.Join(setup.Dir, name)
		command, err := s.NewCommand()
		testkit.Must(t, err)
		moments := slices.DeleteFunc(slices.Clone(m.Backups), func(b backup) bool { return b.Path != name })
		last := &moments[len(moments)-1]
		last.At = latestMoment(t, command, path).Format(time.RFC3339Nano)
		var writeFlags, readFlags []string
		if last.Identity != "" {
			keyFile := filepath.Join(setup.Dir, last.Identity)
			writeFlags, readFlags = []string{"--encrypt-to", recipientOf(t, keyFile)}, []string{"--identity", keyFile}
		}

		config := filepath.Join(setup.Dir, "follower.toml")
		testkit.Must(t, s.WriteClientConfig(config))
		// The stored moments get older every day, and must not be pruned.
		args := append([]string{"backup", path, "--follow", "--interval=500ms", "--keep-for=36500d", "--config", config}, writeFlags...)
		follower := &testbed.Process{Name: "backup", Command: func() *exec.Cmd {
			cmd := exec.Command(setup.Program.Path, args...)
			cmd.Stderr = t.Output()
			return cmd
		}}
		testkit.Must(t, follower.Start())
		t.Cleanup(func() { testkit.Must(t, testbed.Kill(follower)) })
		awaitPresent := func() {
			now := time.Now().Add(time.Second)
			testkit.EventuallyWithin(t, waitTime, func() string {
				testkit.Must(t, follower.Deaths())
				time.Sleep(500 * time.Millisecond) // each attempt starts a process
				if latest := latestMoment(t, command, path); latest.Before(now) {
					return fmt.Sprintf("the archive ends at %v, want %v", latest, now)
				}
				return ""
			})
		}
		s.compare(t, m.Killed)
		testkit.Must(t, s.client.DeleteBucket(t.Context(), testbed.ProbeBucket))
		awaitPresent()
		s.write(t, m.Killed)
		awaitPresent()
		testkit.Must(t, follower.Stop(testbed.StopTime))
		testkit.Must(t, command.Run(t.Context(), nil, append([]string{"backup", path, "--verify-only"}, readFlags...)...))
		testkit.Must(t, testbed.KillNodes(s.Nodes...))

		for _, b := range append(moments, backup{Name: "continued", Path: name, Identity: last.Identity, Want: withoutVersions(m.Killed)}) {
			t.Run(b.Name, func(t *testing.T) { restore(t, setup.Program, setup.Dir, m, b) })
		}
	}
}

func latestMoment(t *testing.T, command *testbed.Command, path string) time.Time {
	t.Helper()
	out, err := command.Output(t.Context(), "backup", path, "--list", "--json")
	testkit.Must(t, err)
	var list struct{ Periods []struct{ To time.Time } }
	testkit.Must(t, json.Unmarshal(out, &list))
	if len(list.Periods) == 0 {
		t.Fatalf("%s has no moment to restore: %s", path, out)
	}
	return list.Periods[len(list.Periods)-1].To
}

func recipientOf(t *testing.T, keyFile string) string {
	t.Helper()
	text, err := os.ReadFile(keyFile)
	testkit.Must(t, err)
	key, err := age.ParseX25519Identity(strings.TrimSpace(string(text)))
	testkit.Must(t, err)
	return key.Recipient().String()
}

// withoutVersions forgets the versions of all pairs, because a restore gives them new ones.
func withoutVersions(s state) state {
	for _, b := range s.Buckets {
		for _, p := range b.Pairs {
			if p != nil {
				p.Version = 0
			}
		}
	}
	return s
}

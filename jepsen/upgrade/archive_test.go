//go:build linux

package upgrade

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"filippo.io/age"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/jepsen/testbed"
)

// archives has the backup processes of both versions take turns with one archive, beside the nodes
// of either version. This version must restore the moments of all turns.
func (p *pair) archives(t *testing.T) {
	t.Run("Plain", func(t *testing.T) { p.continueArchive(t, p.release, nil, nil) })
	t.Run("Encrypted", func(t *testing.T) {
		key, err := age.GenerateX25519Identity()
		testkit.Must(t, err)
		keyFile := filepath.Join(t.TempDir(), "backup.key")
		testkit.Must(t, os.WriteFile(keyFile, []byte(key.String()), 0o600))
		p.continueArchive(t, p.today, []string{"--encrypt-to", key.Recipient().String()}, []string{"--identity", keyFile})
	})
}

func (p *pair) continueArchive(t *testing.T, nodeVersion testbed.Program, writeFlags, readFlags []string) {
	c, config := p.formWith(t, nodeVersion, 0)
	dir, reader := t.TempDir(), dial(t, c, testbed.AnyNode)
	command := func(name string, flags []string, args ...string) []string {
		return slices.Concat([]string{name, dir, "--config", config}, flags, args)
	}
	run(t, p.today, "set-many", "b", "--create", "kept=base", "k0=base", "--config", config)
	states := make(map[time.Time]map[string]string)
	restores := 0
	for turn, version := range []testbed.Program{p.release, p.today, p.release} {
		stop := startBackup(t, version, command("backup", writeFlags, "--follow", "--interval=500ms", "--keep-for=7d"))
		awaitMoment(t, p.today, dir, time.Now())
		run(t, p.today, "set-many", "b", fmt.Sprint("turn=", turn), fmt.Sprintf("k%d=added", turn+1), "--config", config)
		run(t, p.today, "delete", "b", fmt.Sprint("k", turn), "--config", config)
		moment := awaitMoment(t, p.today, dir, time.Now().Add(time.Second))
		states[moment] = pairsIn(t, reader, "b")
		awaitMoment(t, p.today, dir, moment.Add(time.Second))
		stop()

		run(t, p.today, command("backup", readFlags, "--verify-only")...)
		for at, want := range states {
			restores++
			name := fmt.Sprint("restored-", restores)
			args := command("restore", readFlags, "--at", at.Format(time.RFC3339Nano), "--bucket", "b", "--as", name)
			run(t, p.today, args...)
			if got := pairsIn(t, reader, name); !maps.Equal(got, want) {
				t.Errorf("after turn %d, at %v: got %v, want %v", turn, at, got, want)
			}
		}
	}
}

// startBackup starts a backup process, which must run until it is stopped.
func startBackup(t *testing.T, version testbed.Program, args []string) (stop func()) {
	process := &testbed.Process{Name: "backup", Command: func() *exec.Cmd {
		cmd := exec.Command(version.Path, args...)
		cmd.Stderr = t.Output()
		return cmd
	}}
	testkit.Must(t, process.Start())
	t.Cleanup(func() { _ = testbed.Kill(process) })
	return func() {
		testkit.Must(t, process.Stop(testbed.StopTime))
		testkit.Must(t, process.Deaths())
	}
}

// awaitMoment waits until an archive's latest moment is after a time, and returns that moment.
func awaitMoment(t *testing.T, version testbed.Program, dir string, after time.Time) (latest time.Time) {
	t.Helper()
	testkit.Eventually(t, func() string {
		time.Sleep(250 * time.Millisecond) // each attempt starts a process
		out, _ := try(t, version, "backup", dir, "--list", "--json")
		var list struct{ Periods []struct{ To time.Time } }
		if json.Unmarshal([]byte(out), &list) == nil && len(list.Periods) > 0 {
			latest = list.Periods[len(list.Periods)-1].To
		}
		if latest.After(after) {
			return ""
		}
		return fmt.Sprintf("got %s, want a moment after %v", out, after)
	})
	return latest
}

func pairsIn(t *testing.T, c *client.Client, bucket string) map[string]string {
	t.Helper()
	b, err := c.Bucket(t.Context(), bucket)
	testkit.Must(t, err)
	all := make(map[string]string)
	for p, err := range b.Pairs(t.Context(), "") {
		testkit.Must(t, err)
		all[p.Key] = string(p.Value)
	}
	return all
}

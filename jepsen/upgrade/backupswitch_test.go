//go:build linux

package upgrade

import (
	"crypto/rand"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/jepsen/testbed"
	"github.com/manykv/manykv/kv"
)

// backUpDuringSwitch replaces a bucket during single backups. The release cannot read the bucket again, so its backup must fail.
func (p *pair) backUpDuringSwitch(t *testing.T) {
	c, config := p.formWith(t, p.today, 0)
	admin := dial(t, c, testbed.AnyNode)
	run(t, p.today, "set", "prices", "k", "first", "--create", "--config", config)
	large, err := admin.EnsureBucket(t.Context(), "large", kv.BucketOptions{})
	testkit.Must(t, err)
	for _, key := range numbered("k", 200) {
		value := make([]byte, 100<<10)
		rand.Read(value)
		testkit.Must(t, large.Set(t.Context(), key, value))
	}
	load := func() { run(t, p.today, "set", "next", "k", "next", "--create", "--config", config) }
	replace := func() { run(t, p.today, "bucket", "replace", "prices", "--with", "next", "--config", config) }

	// backUp pauses a backup of five seconds after its first blocks, and runs during.
	backUp := func(program testbed.Program, through string, during func()) (messages string, err error) {
		var stderr strings.Builder
		dir := t.TempDir()
		cmd := exec.CommandContext(t.Context(), program.Path, "backup", filepath.Join(dir, "backup"), "--rate=4MiB", through, "--config", config)
		cmd.Stderr = &stderr
		testkit.Must(t, cmd.Start())
		testkit.Await(t, "the first blocks", func() bool {
			files, _ := os.ReadDir(dir)
			return slices.ContainsFunc(files, func(f os.DirEntry) bool {
				info, err := f.Info()
				return err == nil && info.Size() > 50<<10
			})
		})
		testkit.Must(t, cmd.Process.Signal(syscall.SIGSTOP))
		during()
		testkit.Must(t, cmd.Process.Signal(syscall.SIGCONT))
		err = cmd.Wait()
		return stderr.String(), err
	}
	for _, through := range []string{"--through=false", "--through=true"} {
		if messages, err := backUp(p.release, through, load); err != nil {
			t.Errorf("%s: a backup during a load: %v\n%s", through, err, messages)
		}
		if messages, err := backUp(p.release, through, replace); err == nil || !strings.Contains(messages, "replaced or renamed during the backup") {
			t.Errorf("%s: a backup during a switch: got %v, want a failure that names the reason\n%s", through, err, messages)
		}
		load()
		if messages, err := backUp(p.today, through, replace); err != nil {
			t.Errorf("%s: a backup by this version during a switch: %v\n%s", through, err, messages)
		}
	}
}

package main

import (
	"context"
	"os"
	"path/filepath"
	"testing"
)

// slowUp imitates `manykv up`, which fails if it is stopped before it has reported that the cluster is ready.
const slowUp = `#!/bin/sh
code=1
trap 'exit $code' TERM
: >started
sleep 0.3
code=0
echo The cluster is ready
while :; do sleep 0.05; done
`

func TestAClusterCanBeStoppedAtOnce(t *testing.T) {
	p := &processes{dir: t.TempDir()}
	o := &options{manykv: filepath.Join(p.dir, "up.sh")}
	if err := os.WriteFile(o.manykv, []byte(slowUp), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := p.up(t.Context(), o); err != nil {
		t.Error(err)
	}
	// Until the script has set its trap, the signal would kill it, which counts as a success.
	if err := p.await(t.Context(), func(context.Context) error {
		_, err := os.Stat(filepath.Join(p.dir, "started"))
		return err
	}); err != nil {
		t.Error(err)
	}
	if err := p.stop(); err != nil {
		t.Error(err)
	}
}

func TestCaptionsNameTheReleaseWithoutItsCommit(t *testing.T) {
	for _, printed := range []string{"v1.4.0-dev", "v1.4.0-dev (commit c0ffee, modified)", "v1.4.0-dev+20270102030405.gc0ffee"} {
		program := filepath.Join(t.TempDir(), "manykv")
		if err := os.WriteFile(program, []byte("#!/bin/sh\necho 'manykv "+printed+" go1.26.8 linux/amd64'\n"), 0o700); err != nil {
			t.Fatal(err)
		}
		if got, want := manykvVersion(t.Context(), program), "manykv v1.4.0-dev go1.26.8 linux/amd64"; got != want {
			t.Errorf("%s: got %q, want %q", printed, got, want)
		}
	}
}

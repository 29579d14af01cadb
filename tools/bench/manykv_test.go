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

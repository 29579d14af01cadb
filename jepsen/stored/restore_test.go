//go:build linux

package stored

import (
	"path/filepath"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/jepsen/testbed"
)

// restore restores a backup into a new cluster.
func restore(t *testing.T, program testbed.Program, dir string, m *manifest, b backup) {
	s := form(t, testbed.Setup{Program: program, Dir: t.TempDir(), Nodes: 1}, m)
	testkit.Must(t, s.client.DeleteBucket(t.Context(), testbed.ProbeBucket)) // a restore needs an empty cluster
	path := filepath.Join(dir, b.Path)
	args := []string{"restore", path}
	if b.Export != "" {
		args = []string{"import", b.Export, path, "--create"}
	}
	if b.At != "" {
		args = append(args, "--at", b.At)
	}
	if b.Identity != "" {
		args = append(args, "--identity", filepath.Join(dir, b.Identity))
	}
	command, err := s.NewCommand()
	testkit.Must(t, err)
	testkit.Must(t, command.Run(t.Context(), nil, args...))
	s.compare(t, b.Want)
}

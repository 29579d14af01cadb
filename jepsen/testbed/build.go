//go:build linux

package testbed

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/manykv/manykv/jepsen/overlay"
	"github.com/manykv/manykv/jepsen/seededbug"
)

// Program is a build of manykv.
type Program struct {
	Path string
	// Release is the released version that it was built from, "" for the current one; Source is the
	// folder of its sources.
	Release, Source string
	// Points are the names of the places at which it can be made to crash.
	Points []string
}

func (p Program) String() string {
	return "manykv of " + cmp.Or(ReleaseNumber(p.Release), "this version")
}

// Build builds manykv from this module for a run, into a folder, as `make build` does.
// With clock, faults can change the program's clocks (clock.go).
func Build(ctx context.Context, dir, tags string, clock bool) (Program, error) {
	root, err := moduleRoot(ctx)
	if err != nil {
		return Program{}, err
	}
	return BuildFrom(ctx, root, dir, tags, clock)
}

func moduleRoot(ctx context.Context) (string, error) {
	return goTool(ctx, "list", "-m", "-f", "{{.Dir}}")
}

// BuildFrom builds the manykv whose sources are in root.
func BuildFrom(ctx context.Context, root, dir, tags string, clock bool) (Program, error) {
	return build(ctx, root, dir, tags, clock, overlay.Files{})
}

// BuildMutants is like Build, but includes all seeded bugs. Bug.Env enables one of them.
func BuildMutants(ctx context.Context, dir, tags string, clock bool) (Program, error) {
	root, err := moduleRoot(ctx)
	if err != nil {
		return Program{}, err
	}
	files, err := seededbug.Apply(root)
	if err != nil {
		return Program{}, err
	}
	return build(ctx, root, dir, tags, clock, files)
}

func build(ctx context.Context, root, dir, tags string, clock bool, files overlay.Files) (Program, error) {
	p := Program{Path: filepath.Join(dir, "manykv"), Source: root}
	args := []string{"build", "-trimpath", "-buildvcs=false", "-o", p.Path, "-tags", tags}
	if clock {
		clocks, err := wrongClocks(ctx, root)
		if err != nil {
			return p, err
		}
		maps.Copy(files, clocks)
	}
	if len(files) > 0 {
		list, err := files.Write(dir)
		if err != nil {
			return p, err
		}
		args = append(args, "-overlay", list)
	}
	cmd := exec.CommandContext(ctx, "go", append(args, "./cmd/manykv")...)
	cmd.Dir, cmd.Env = root, append(os.Environ(), "CGO_ENABLED=0")
	if out, err := cmd.CombinedOutput(); err != nil {
		return p, fmt.Errorf("%v in %s: %w\n%s", cmd.Args, root, err, out)
	}
	p.Points = PointsOf(ctx, p.Path)
	return p, nil
}

// PointsOf returns the names of the places at which a program can be made to crash; nil if
// there are none.
func PointsOf(ctx context.Context, path string) []string {
	out, err := exec.CommandContext(ctx, path, "debug", "points").Output()
	if err != nil {
		return nil
	}
	return strings.Fields(string(out))
}

func goTool(ctx context.Context, args ...string) (string, error) {
	out, err := exec.CommandContext(ctx, "go", args...).Output()
	if err != nil {
		return "", fmt.Errorf("go %v: %w: a run builds manykv, and needs the go command and its sources", args, err)
	}
	return strings.TrimSpace(string(out)), nil
}

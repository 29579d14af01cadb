//go:build linux

package nemesis

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/manykv/manykv/jepsen/testbed"
)

// copiedDir copies a node's data directory, restarts the node, and then starts the copy with
// the node's advertised address: either beside the node, like a cloned machine, or in its place,
// like a restored snapshot. The copy must stop by itself and say why, and the node must be unharmed.
func (j *injection) copiedDir() (err error) {
	node, beside := j.node(), j.rand.IntN(2) == 0
	if len(j.n.leaving) > 0 { // these nodes would not know that the copy is outdated
		return errTaken
	}
	if err := j.hold(corruptionResource, diskOf(node)); err != nil { // nor would a node whose directory is emptied
		return err
	}
	if err := j.holdAndKill(node); err != nil {
		return err
	}
	dir := node.Dir + ".copy"
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	if err := j.copyAndRestart(j.uncancelled(), node, dir); err != nil {
		return err
	}
	if beside {
		j.detail("beside the original")
		return startCopy(node, dir)
	}
	j.detail("in place of the original")
	if err := testbed.KillNodes(node); err != nil {
		return err
	}
	return errors.Join(startCopy(node, dir), node.Start())
}

// copyAndRestart copies the data directory of a killed node, and starts the node again. It returns when
// all other nodes know of that start.
func (j *injection) copyAndRestart(ctx context.Context, node *testbed.Node, to string) error {
	if out, err := exec.CommandContext(ctx, "cp", "-r", node.Dir, to).CombinedOutput(); err != nil {
		return fmt.Errorf("copy %s: %w: %s", node.Dir, err, out)
	}
	if err := node.Start(); err != nil {
		return err
	}
	copied, err := readProcesses(ctx, to)
	if err != nil {
		return err
	}
	server, starts := fmt.Sprintf("%s@%016x", node.Name, copied.Storage), copied.Own[len(copied.Own)-1].Number
	ctx, cancel := context.WithTimeout(ctx, testbed.CatchUpTime)
	defer cancel()
	return testbed.Poll(ctx, func() error {
		for _, other := range j.n.Nodes {
			if other == node {
				continue
			}
			known, err := readProcesses(ctx, other.Dir)
			if err != nil {
				return err
			}
			if got := known.Peers[server].Number; got <= starts {
				return fmt.Errorf("node %s knows of start %d of node %s, want %d", other.Name, got, node.Name, starts+1)
			}
		}
		return nil
	})
}

// processFile is what a data directory records about the starts of its node and of others.
type processFile struct {
	Storage uint64
	Own     []struct{ Number uint64 }
	Peers   map[string]struct{ Number uint64 }
}

// readProcesses uses another process to read the file: see package disk.
func readProcesses(ctx context.Context, dir string) (f processFile, err error) {
	path := filepath.Join(dir, "processes.json")
	b, err := exec.CommandContext(ctx, "cat", path).Output()
	if err == nil {
		err = json.NewDecoder(bytes.NewReader(b)).Decode(&f) // a checksum follows
	}
	if err != nil {
		return f, fmt.Errorf("read %s: %w", path, err)
	}
	return f, nil
}

// refusedCopy matches the reasons for which a copy stops.
var refusedCopy = regexp.MustCompile("this data directory is (a copy|out of date)")

// startCopy runs a node's program with another directory and port, and waits until it is refused.
func startCopy(node *testbed.Node, dir string) error {
	host, _, err := net.SplitHostPort(node.Addr)
	if err != nil {
		return err
	}
	var log bytes.Buffer
	p := &testbed.Process{Name: node.Name, Thread: node.Thread, Command: func() *exec.Cmd {
		cmd := node.Command()
		cmd.Args = append(cmd.Args, "--data-dir", dir, "--listen", net.JoinHostPort(host, "0"), "--advertise", node.Addr)
		cmd.Env = slices.DeleteFunc(cmd.Env, func(v string) bool { // their ports are taken
			return strings.HasPrefix(v, "MANYKV_REDIS") || strings.HasPrefix(v, "MANYKV_API")
		})
		cmd.Stdout, cmd.Stderr = &log, &log
		return cmd
	}}
	if err := p.Start(); err != nil {
		return err
	}
	if !p.Gone(testbed.CatchUpTime) {
		return errors.Join(fmt.Errorf("a copy of node %s still runs after %v", node.Name, testbed.CatchUpTime), testbed.Kill(p))
	}
	if !refusedCopy.Match(log.Bytes()) {
		return fmt.Errorf("a copy of node %s stopped without being refused:\n%s", node.Name, &log)
	}
	return nil
}

//go:build linux

package testbed

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
)

// DriverCommand returns the command that makes calls with the client of a language, "typescript" or "python". Both run
// from their source. clients/tests/README.md has the protocol.
func (c *Cluster) DriverCommand(ctx context.Context, language string) (*exec.Cmd, error) {
	root, err := moduleRoot(ctx)
	if err != nil {
		return nil, err
	}
	cmd := exec.Command("node", "driver.mjs")
	if language == "python" {
		cmd = exec.Command("python3", "-B", "driver.py")
	}
	if cmd.Err != nil {
		return nil, fmt.Errorf("the task %s needs %s: %w", language, cmd.Args[0], cmd.Err)
	}

	log, err := os.Create(filepath.Join(c.setup.Dir, language+".log"))
	if err != nil {
		return nil, err
	}
	c.logs = append(c.logs, log)
	cmd.Dir, cmd.Stderr = filepath.Join(root, "clients", "tests"), log
	cmd.Env = append(os.Environ(), "PYTHONPATH=../python", "MANYKV_TOKEN=")
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // a terminal's Ctrl-C must not end it before its callers
	return cmd, nil
}

//go:build linux

package pods

import (
	"context"
	"flag"
	"fmt"
	"os"
	"testing"

	"github.com/manykv/manykv/jepsen/testbed"
	"github.com/manykv/manykv/jepsen/vnet"
)

var (
	program  = flag.String("pods", "", "absolute path of the manykv binary that pods run; without it, tests that need root and /dev/net/tun are skipped")
	restarts = flag.Int("restarts", 0, "number of rolling restarts in TestRestarts")
	logs     = flag.String("logs", "", "folder for the logs of pods and clients; without it, they are printed if the test fails")
	upgrade  = flag.Bool("upgrade", false, "run TestUpgrade, which builds the previous release")
	limits   = flag.Bool("limits", false, "fail if a call takes longer than promised; for an otherwise idle machine")
	busy     = flag.Int("busy", 2, "number of processes that keep processors busy during TestRestarts")
)

// TestMain runs the tests in their own network namespace.
func TestMain(m *testing.M) {
	if socket := os.Getenv(toolSocket); socket != "" {
		os.Exit(forwardTool(socket))
	}
	flag.Parse()
	if *program != "" {
		if *upgrade && !vnet.Apart() {
			if err := testbed.Modules(context.Background()); err != nil {
				fmt.Fprintln(os.Stderr, err, "\ncontinuing with the cached modules")
			}
		}
		child, code, err := vnet.Reexec()
		if err != nil {
			fmt.Fprintln(os.Stderr, err)
		}
		if !child {
			os.Exit(code)
		}
	}
	os.Exit(m.Run())
}

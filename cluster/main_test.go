package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/manykv/manykv/jepsen/sim/dns"

	"github.com/manykv/manykv/cluster/testcluster"
)

// nodeEnv holds the configuration of the node that a child process runs.
const nodeEnv = "MANYKV_CLUSTER_NODE"

// TestMain runs the tests or, in a child process, a node.
func TestMain(m *testing.M) {
	if spec := os.Getenv(nodeEnv); spec != "" {
		if err := runNode(spec); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		return
	}
	var err error
	nameServer, err = dns.Serve()
	if err != nil {
		panic(err)
	}
	dns.Use(nameServer.Addr())
	goleak.VerifyTestMain(m,
		goleak.IgnoreCurrent(), // the name server
		// memberlist's Shutdown does not wait for a probe in progress, which ends with its timeout.
		goleak.IgnoreAnyFunction("github.com/hashicorp/memberlist.(*Memberlist).probeNode"),
	)
}

// runNode runs a node until it stops by itself or its standard input ends, which means that the
// parent process is gone.
func runNode(spec string) error {
	var cfg Config
	if err := json.Unmarshal([]byte(spec), &cfg); err != nil {
		return fmt.Errorf("%s: %w", nodeEnv, err)
	}
	cfg.Logger = testcluster.NewLogger(os.Stderr)
	n, err := Open(cfg)
	if err != nil {
		return err
	}
	orphaned := make(chan struct{})
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin) // however it ends
		close(orphaned)
	}()
	select {
	case <-orphaned:
	case <-n.Done():
	}
	closing, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	return errors.Join(n.Err(), n.Close(closing))
}

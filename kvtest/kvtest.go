// Package kvtest starts a real manykv node within a test, for programs that use package client. It
// links the whole server, so import it only in tests.
package kvtest

import (
	"context"
	"path/filepath"
	"testing"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/cluster"
	"github.com/manykv/manykv/transport/pki"
)

const (
	// startTime and callTime are generous, for busy machines.
	startTime = 2 * time.Minute
	callTime  = 2 * time.Minute
	closeTime = 5 * time.Second
)

// Start runs a single-node cluster on a free port of 127.0.0.1, with certificates and data in a
// temporary directory, and returns a client for it. Both are closed when the test ends. Each call
// starts a new cluster, so parallel tests share nothing.
func Start(t testing.TB) *client.Client {
	t.Helper()
	dir := t.TempDir()
	certs := filepath.Join(dir, "certs")
	file := func(name string) string { return filepath.Join(certs, name) }
	for _, issue := range []func() error{
		func() error { return pki.NewCA(certs, "test") },
		func() error { return pki.IssueNode(certs, "n1", nil) },
		func() error { return pki.IssueClient(certs, "client") },
	} {
		if err := issue(); err != nil {
			t.Fatalf("kvtest: %v", err)
		}
	}
	node, err := cluster.Open(cluster.Config{
		DataDir: filepath.Join(dir, "data"), Listen: "127.0.0.1:0", BootstrapExpect: 1,
		CAFile: file("ca.crt"), CertFile: file("n1.crt"), KeyFile: file("n1.key"), GossipKeyFile: file("gossip.key"),
	})
	if err != nil {
		t.Fatalf("kvtest: %v", err)
	}
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), closeTime)
		defer cancel()
		if err := node.Close(ctx); err != nil {
			t.Errorf("kvtest: %v", err)
		}
	})
	ctx, cancel := context.WithTimeout(t.Context(), startTime)
	defer cancel()
	c, err := client.Open(ctx, client.Config{
		Addrs: []string{node.Addr()}, CAFile: file("ca.crt"), CertFile: file("client.crt"), KeyFile: file("client.key"),
		Timeout: callTime,
	})
	if err != nil {
		t.Fatalf("kvtest: %v", err)
	}
	t.Cleanup(func() {
		if err := c.Close(); err != nil {
			t.Errorf("kvtest: %v", err)
		}
	})
	return c
}

//go:build linux

package testbed

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/host/durable"
)

// ClusterName is the name of the cluster in its certificates. Running programs load only certificates with the same one.
const ClusterName = "jepsen"

// ClientCertificate is the name of the certificate that all clients use.
const ClientCertificate = "client"

// Certificates are the certificate files that a cluster's nodes and clients read. They are created
// with manykv, as an operator would.
type Certificates struct {
	dir     string
	program Program

	mu      sync.Mutex // guards changed
	changed time.Time  // time of the last replacement
}

// command runs `manykv cert`.
func (c *Certificates) command(ctx context.Context, args ...string) error {
	cmd := exec.CommandContext(ctx, c.program.Path, append([]string{"cert"}, args...)...)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%v: %w: %s", cmd.Args, err, out)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.changed = time.Now()
	return nil
}

// make creates a CA, a certificate for each node, and one that all clients share.
func (c *Certificates) make(ctx context.Context, nodes []string) error {
	if err := c.makeCA(ctx, c.dir); err != nil {
		return err
	}
	for _, name := range nodes {
		if err := c.command(ctx, "node", "--dir", c.dir, name); err != nil {
			return err
		}
	}
	return c.command(ctx, "client", "--dir", c.dir, ClientCertificate, "--addr", "127.0.0.1:1") // the address is not used
}

func (c *Certificates) makeCA(ctx context.Context, dir string) error {
	return c.command(ctx, "ca", "--dir", dir, "--cluster", ClusterName)
}

// expiry returns when the newest certificate of a node expires.
func (c *Certificates) expiry(node string) (time.Time, error) {
	pair, err := tls.LoadX509KeyPair(filepath.Join(c.dir, node+".crt"), filepath.Join(c.dir, node+".key"))
	if err != nil {
		return time.Time{}, err
	}
	return pair.Leaf.NotAfter, nil
}

// Renew replaces the certificate of a node, or ClientCertificate.
func (c *Certificates) Renew(ctx context.Context, name string) error {
	return c.command(ctx, "renew", "--dir", c.dir, name)
}

// ReloadCertificates makes nodes reload their certificates immediately.
func ReloadCertificates(nodes ...*Node) error {
	var errs []error
	for _, node := range nodes {
		errs = append(errs, node.Ask(syscall.SIGHUP))
	}
	return errors.Join(errs...)
}

// ChangeCA replaces the CA in the three steps of docs/security.md: trust both CAs, reissue all
// certificates under the new one, stop trusting the old one. After each step, the nodes reload their
// certificates, and it calls pause.
func (c *Certificates) ChangeCA(ctx context.Context, nodes []*Node, pause func()) error {
	next := filepath.Join(c.dir, "next")
	defer func() { _ = os.RemoveAll(next) }() // its files were moved
	trusted, ca := filepath.Join(c.dir, "ca.crt"), filepath.Join(next, "ca.crt")
	for _, step := range []func() error{
		func() error {
			return errors.Join(c.makeCA(ctx, next), concatenate(trusted, trusted, ca))
		},
		func() error {
			return c.command(ctx, "renew", "--dir", c.dir, "--ca-cert", ca, "--ca-key", filepath.Join(next, "ca.key"))
		},
		func() error {
			return errors.Join(os.Rename(ca, trusted), os.Rename(filepath.Join(next, "ca.key"), filepath.Join(c.dir, "ca.key")))
		},
	} {
		if err := errors.Join(step(), ReloadCertificates(nodes...)); err != nil {
			return err
		}
		pause()
	}
	return nil
}

// concatenate joins files into one, which is created atomically.
func concatenate(to string, from ...string) error {
	var all []byte
	for _, name := range from {
		text, err := os.ReadFile(name)
		if err != nil {
			return err
		}
		all = append(all, text...)
	}
	return durable.Replace(to, to+".next", all, 0o644)
}

// reloadTime is slightly longer than the interval at which nodes check their files for changes.
const reloadTime = 70 * time.Second

// AwaitInUse waits until every node uses its newest certificate. If one was replaced recently, it
// makes the nodes reload theirs.
func (c *Certificates) AwaitInUse(ctx context.Context, asking *client.Client, nodes []*Node) error {
	c.mu.Lock()
	fresh := time.Since(c.changed) < reloadTime
	c.mu.Unlock()
	if fresh {
		if err := ReloadCertificates(nodes...); err != nil {
			return err
		}
	}
	return Poll(ctx, func() error {
		return EachStatus(ctx, asking, func(s client.Status) error {
			newest, err := c.expiry(string(s.Node))
			if err != nil {
				return fmt.Errorf("node %s: %w", s.Node, err)
			}
			if used := s.Status.Certificate.Until; !used.Equal(newest) {
				return fmt.Errorf("node %s uses a certificate that ends at %v, its newest ends at %v", s.Node, used, newest)
			}
			return nil
		})
	})
}

package testcluster

import (
	"errors"
	"fmt"
	"path/filepath"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/coordinator/fault"
	"github.com/manykv/manykv/internal/freeport"
	"github.com/manykv/manykv/internal/testhook/simhost"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/transport/pki"
)

const (
	// Name is the cluster's name in its certificates.
	Name = "test"
	// AnyPort is an address for a node that is alone and never restarts.
	AnyPort = "127.0.0.1:0"
)

// FreeAddr returns an address at 127.0.0.1. No other test gets its port, even while a node is down.
func FreeAddr(t testing.TB) string {
	t.Helper()
	return FreeAddrs(t, 1)[0]
}

// FreeAddrs returns n addresses like that of FreeAddr.
func FreeAddrs(t testing.TB, n int) []string {
	t.Helper()
	if virtual.Network() == nil {
		addrs, err := freeport.Addrs(n)
		testkit.Must(t, err)
		return addrs
	}

	addrs := make([]string, n)
	for i := range addrs {
		l := virtual.Listen(t)
		addrs[i] = l.Addr().String()
		testkit.Must(t, l.Close())
	}
	return addrs
}

// Certs returns where a cluster's directory has the certificates.
func Certs(dir string) string { return filepath.Join(dir, "certs") }

// Configure issues the certificates of a new cluster and its client in dir. It returns the configurations of the
// founding nodes n1, n2 and so on, one for each address. Their certificates are also valid for HTTPS at hosts.
func Configure[C any](t testing.TB, dir string, addrs []string, hosts ...string) []C {
	t.Helper()
	testkit.Must(t, pki.NewCA(Certs(dir), Name))
	testkit.Must(t, pki.IssueClient(Certs(dir), "client"))
	join := addrs
	if addrs[0] == AnyPort {
		join = nil
	}
	configs := make([]C, len(addrs))
	for i, addr := range addrs {
		name := fmt.Sprint("n", i+1)
		testkit.Must(t, pki.IssueNode(Certs(dir), name, hosts))
		configs[i] = NodeConfig[C](dir, name, addr, join)
		field(&configs[i], "BootstrapExpect").SetInt(int64(len(addrs)))
	}
	return configs
}

// NodeConfig returns the configuration of a node that has its data and certificates in dir, and founds no cluster.
func NodeConfig[C any](dir, name, addr string, join []string) C {
	var cfg C
	for setting, value := range map[string]any{
		"Name":          name,
		"DataDir":       filepath.Join(dir, name),
		"Listen":        addr,
		"Join":          join,
		"CAFile":        filepath.Join(Certs(dir), "ca.crt"),
		"CertFile":      filepath.Join(Certs(dir), name+".crt"),
		"KeyFile":       filepath.Join(Certs(dir), name+".key"),
		"GossipKeyFile": filepath.Join(Certs(dir), "gossip.key"),
	} {
		field(&cfg, setting).Set(reflect.ValueOf(value))
	}
	if virtual.Network() != nil {
		field(&cfg, "Faults").Set(reflect.ValueOf(Machine(0)))
	}
	return cfg
}

// Machine returns the setting Faults for a node in virtual time, which needs some processor time for each request.
func Machine(requestCost time.Duration) *fault.Injector {
	return fault.NewSimulated(simhost.Host{Network: virtual.Network(), RequestCost: requestCost})
}

// field returns a field of a *cluster.Config, a type that this package cannot name. The fields are released API, so
// their names do not change.
func field(cfg any, name string) reflect.Value {
	return reflect.ValueOf(cfg).Elem().FieldByName(name)
}

// ClientConfig returns the configuration of a client for the given nodes, or for all if none is given.
func (c *Cluster[C, N]) ClientConfig(nodes ...int) client.Config {
	var addrs []string
	for i := range c.Configs {
		if len(nodes) == 0 || slices.Contains(nodes, i) {
			addrs = append(addrs, field(&c.Configs[i], "Listen").String())
		}
	}
	return c.ClientConfigAt(addrs...)
}

// ClientConfigAt returns the configuration of a client that has this cluster's certificates, for any addresses.
func (c *Cluster[C, N]) ClientConfigAt(addrs ...string) client.Config {
	cfg := client.Config{
		Addrs:    addrs,
		CAFile:   filepath.Join(Certs(c.Dir), "ca.crt"),
		CertFile: filepath.Join(Certs(c.Dir), "client.crt"),
		KeyFile:  filepath.Join(Certs(c.Dir), "client.key"),
		Timeout:  testkit.Limit,
	}
	if virtual.Network() != nil {
		cfg.Dial = virtual.Dial
	}
	return cfg
}

// Client opens a client as soon as the cluster serves, and closes it when the test ends.
func (c *Cluster[C, N]) Client(cfg client.Config) *client.Client {
	c.t.Helper()
	began := time.Now()
	cl, err := client.Open(c.t.Context(), cfg)
	for errors.Is(err, kv.ErrUnavailable) && time.Since(began) < testkit.Limit { // the cluster is still being founded
		cl, err = client.Open(c.t.Context(), cfg)
	}
	testkit.Must(c.t, err)
	c.t.Cleanup(func() {
		if err := cl.Close(); err != nil {
			c.t.Errorf("close a client: %v", err)
		}
	})
	return cl
}

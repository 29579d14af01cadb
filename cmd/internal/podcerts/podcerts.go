package podcerts

import (
	"context"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/pelletier/go-toml/v2"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/host/kube"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/transport/pki"
)

// clientFile is the configuration of clients.
const clientFile = "client.toml"

// Config selects the certificates to create, and the Secrets to store them in.
type Config struct {
	Kube    *kube.Client
	Cluster string

	CA     string // name of the Secret with the CA, its key and the gossip key
	Nodes  string // name of the Secret with what the nodes need
	Client string // name of the Secret with what a client needs; "": none

	Names    []string // node names
	Hosts    []string // host names in the nodes' certificates
	Addrs    []string // node addresses in the clients' configuration
	ChangeCA bool     // start replacing the CA now

	Did, Warn func(format string, args ...any) // print what was done, and warnings
}

// supplyRun creates or renews the certificates of one cluster once.
type supplyRun struct {
	Config
	wrote bool // something was due
}

// Supply creates and renews the certificates that are due. After a conflict with a concurrent run it starts over: the
// other run has made progress.
func Supply(ctx context.Context, c Config) error {
	k := supplyRun{Config: c}
	for {
		err := k.once(ctx)
		if !errors.Is(err, kube.ErrConflict) {
			return err
		}
		if !wait.For(ctx, 100*time.Millisecond+rand.N(400*time.Millisecond)) { // random, to separate concurrent runs
			return fmt.Errorf("%w: %w", context.Cause(ctx), err)
		}
	}
}

// once reads everything, then writes what has to change. It writes the CA first, because certificates may be used only
// once their CA is stored. The error is kube.ErrConflict if anything has changed since it was read.
func (k *supplyRun) once(ctx context.Context) error {
	nodes, err := k.read(ctx, k.Nodes)
	if err != nil {
		return err
	}
	clients, err := k.read(ctx, k.Client)
	if err != nil {
		return err
	}
	// Read the CA last: if another run changes it and the certificates after this, writing either fails with a
	// conflict.
	held, err := k.read(ctx, k.CA)
	if err != nil {
		return err
	}
	safe, err := k.open(ctx, held, nodes)
	if err != nil {
		return err
	}
	made, err := safe.SupplyNodes(nodes.Data, k.Names, k.Hosts...)
	if err == nil {
		err = k.write(ctx, nodes, made)
	}
	if err != nil {
		return err
	}
	if err := k.supplyClient(ctx, safe, clients); err != nil {
		return err
	}
	changed, err := safe.Supplied()
	if err == nil && changed {
		held.Data = safe.Files
		err = k.Kube.UpdateSecret(ctx, held)
	}
	if err == nil && !k.wrote {
		err = k.reportNothingDue(nodes.Data)
	}
	return err
}

// reportNothingDue prints that all certificates are still good, and for how long.
func (k *supplyRun) reportNothingDue(files map[string][]byte) error {
	var first time.Time
	for _, name := range k.Names {
		block, _ := pem.Decode(files[name+".crt"])
		c, err := x509.ParseCertificate(block.Bytes) // SupplyNodes has checked it
		if err != nil {
			return err
		}
		if first.IsZero() || c.NotAfter.Before(first) {
			first = c.NotAfter
		}
	}
	k.Did("secret %s: nothing is due; the first certificate expires on %s\n", k.Nodes, first.Format(time.DateOnly))
	return nil
}

// open returns the CA, after creating it or taking the next step of its replacement if needed.
func (k *supplyRun) open(ctx context.Context, held, nodes *kube.Secret) (*pki.Safe, error) {
	if !held.Stored() {
		if nodes.Stored() {
			return nil, fmt.Errorf("secret %s exists, but the CA that signed it is missing: restore secret %s, or delete both to start with a new CA, which running nodes will not trust", k.Nodes, k.CA)
		}
		safe, err := pki.NewSafe(k.Cluster)
		if err != nil {
			return nil, err
		}
		held.Data = safe.Files
		return safe, k.write(ctx, held, []string{"a CA", "a gossip key"})
	}
	safe, err := pki.OpenSafe(k.Cluster, held.Data)
	if err != nil {
		return nil, fmt.Errorf("secret %s: %w", k.CA, err)
	}
	did, err := safe.ChangeCA(k.ChangeCA)
	if errors.Is(err, pki.ErrChanging) {
		k.Warn("%v\n", err)
		did, err = safe.ChangeCA(false)
	}
	if err != nil || did == "" {
		return safe, err
	}
	k.ChangeCA = false // the change has begun
	return safe, k.write(ctx, held, []string{did})
}

func (k *supplyRun) supplyClient(ctx context.Context, safe *pki.Safe, into *kube.Secret) error {
	if k.Client == "" {
		return nil
	}
	const name = "client"
	made, err := safe.SupplyClient(into.Data, name)
	if err != nil {
		return err
	}
	text, err := toml.Marshal(client.Config{Addrs: k.Addrs, CAFile: "ca.crt", CertFile: name + ".crt", KeyFile: name + ".key"})
	if err != nil {
		return err
	}
	if !slices.Equal(into.Data[clientFile], text) {
		into.Data[clientFile] = text
		made = append(made, clientFile)
	}
	return k.write(ctx, into, made)
}

// read returns an empty Secret if there is none of this name yet, and nil for the name "".
func (k *supplyRun) read(ctx context.Context, name string) (*kube.Secret, error) {
	if name == "" {
		return nil, nil
	}
	s, err := k.Kube.Secret(ctx, name)
	if errors.Is(err, kube.ErrNotFound) {
		labels := map[string]string{"app.kubernetes.io/name": "manykv", "app.kubernetes.io/instance": k.Cluster}
		return &kube.Secret{Name: name, Labels: labels, Data: make(map[string][]byte)}, nil
	}
	return s, err
}

// write stores a Secret and prints what was made; it does nothing if made is empty.
func (k *supplyRun) write(ctx context.Context, s *kube.Secret, made []string) error {
	if len(made) == 0 {
		return nil
	}
	write := k.Kube.UpdateSecret
	if !s.Stored() {
		write = k.Kube.CreateSecret
	}
	if err := write(ctx, s); err != nil {
		return err
	}
	k.wrote = true
	const maxNames = 5
	if len(made) > maxNames {
		made = append(slices.Clone(made[:maxNames]), fmt.Sprintf("and %d more", len(made)-maxNames))
	}
	k.Did("secret %s: %s\n", s.Name, strings.Join(made, ", "))
	return nil
}

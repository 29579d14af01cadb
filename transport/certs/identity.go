package certs

import (
	"crypto/x509"
	"errors"
	"fmt"
	"strings"
)

// Role is the kind of process for which a certificate was made.
type Role string

// The roles. Clients may call nodes. Only nodes may be called, send one-way messages and gossip.
const (
	RoleNode   Role = "node"
	RoleClient Role = "client"
)

const (
	identityScheme = "manykv://"
	// maxNameBytes is the length of the longest DNS label, so that a node's name can be its host
	// name.
	maxNameBytes = 63
)

// Identity is the identity that a certificate proves. The certificate contains it as the URI
// manykv://<cluster>/<role>/<name>.
type Identity struct {
	Cluster string
	Role    Role
	Name    string
}

// String returns the URI.
func (id Identity) String() string {
	return identityScheme + id.Cluster + "/" + string(id.Role) + "/" + id.Name
}

// ParseIdentity parses the URI in a certificate. It accepts exactly what String returns for a valid
// identity.
func ParseIdentity(uri string) (Identity, error) {
	rest, ok := strings.CutPrefix(uri, identityScheme)
	if !ok {
		return Identity{}, fmt.Errorf("identity %q: want it to begin with %q", uri, identityScheme)
	}
	parts := strings.Split(rest, "/")
	if len(parts) != 3 {
		return Identity{}, fmt.Errorf("identity %q: got %d parts, want cluster/role/name", uri, len(parts))
	}
	id := Identity{Cluster: parts[0], Role: Role(parts[1]), Name: parts[2]}
	if err := checkName(id.Cluster); err != nil {
		return Identity{}, fmt.Errorf("identity %q: cluster %w", uri, err)
	}
	if err := checkName(id.Name); err != nil {
		return Identity{}, fmt.Errorf("identity %q: name %w", uri, err)
	}
	if id.Role != RoleNode && id.Role != RoleClient {
		return Identity{}, fmt.Errorf("identity %q: got role %q, want %q or %q", uri, id.Role, RoleNode, RoleClient)
	}
	return id, nil
}

// checkName ensures that names can be host names, and contain nothing that must be escaped in a log
// or a URI.
func checkName(name string) error {
	if name == "" || len(name) > maxNameBytes {
		return fmt.Errorf("%q has %d characters, want 1 to %d", name, len(name), maxNameBytes)
	}
	for _, c := range name {
		if (c < 'a' || c > 'z') && (c < '0' || c > '9') && c != '-' {
			return fmt.Errorf("%q holds %q, want only a-z, 0-9 and -", name, c)
		}
	}
	return nil
}

// Identify returns the identity in the first certificate of a chain, without verifying the chain.
// It refuses certificates with two identities, because the holder could choose between them.
func Identify(chain []*x509.Certificate) (Identity, error) {
	if len(chain) == 0 {
		return Identity{}, errors.New("no certificate")
	}
	if uris := chain[0].URIs; len(uris) != 1 {
		return Identity{}, fmt.Errorf("got %d identity URIs, want one %scluster/role/name", len(uris), identityScheme)
	}
	return ParseIdentity(chain[0].URIs[0].String())
}

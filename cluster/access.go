package cluster

import (
	"cmp"
	"context"
	"crypto/tls"

	"github.com/manykv/manykv/cluster/internal/access"
	"github.com/manykv/manykv/cluster/internal/audit"
	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/transport"
	"github.com/manykv/manykv/transport/certs"
)

// What users may do. Package access decides it.

var errOnlyNodes = &transport.RemoteError{Code: transport.CodeDenied, Message: "only nodes may call this"}

// serveClient serves a client's call if its user is allowed to make it. The user is the name in the
// client's certificate.
func (n *Node) serveClient(ctx context.Context, from certs.Identity, method byte, request []byte) ([]byte, error) {
	switch {
	case method >= peer.MethodHello:
		return nil, errOnlyNodes
	case method == wire.MethodRelay: // the node that serves the call checks the roles
		return n.serve(ctx, from, method, request)
	case method == wire.MethodMap, method == wire.MethodStatus, method == wire.MethodHealth, method >= wire.MethodCount:
		return n.serve(ctx, from, method, request) // serve rejects methods that don't exist
	}
	account, err := n.access.Admit(ctx, from.Name, method, request)
	if err != nil {
		if audit.Describe(method, request).Name != "" {
			access.Unlog(err) // handle logs it
		}
		return access.Refuse(method, request, err)
	}
	answer, err := n.serve(ctx, from, method, request)
	switch {
	case err != nil:
		return nil, err
	case method == wire.MethodWatch: // it may have waited: only return events that the user may still read
		if _, err := n.access.Admit(ctx, from.Name, method, request); err != nil {
			return access.Refuse(method, request, err)
		}
	case account != nil && (method == wire.MethodBuckets || method == wire.MethodForwardBuckets):
		return access.Visible(account, answer)
	}
	return answer, nil
}

// defaultUser is the user of clients that authenticate with a secret but no name.
const defaultUser = "default"

// ErrWrongSecret is returned by Authenticate for an unknown user or a wrong secret. Callers should
// slow down clients that cause many of these.
var ErrWrongSecret = access.ErrWrongSecret

// Access is what a gateway's client may do. It follows changes to users, and allows nothing once
// its user is removed or gets another secret.
type Access struct{ client access.Client }

// Anonymous returns the access of clients that have not authenticated: full access until the
// cluster has its first user, none afterwards.
func (n *Node) Anonymous() Access { return Access{n.access.Anonymous()} }

// HasUsers reports whether the cluster has users, as far as this node knows. A node that has just
// started may not know yet.
func (n *Node) HasUsers() bool {
	users := n.access.Users()
	return users != nil && users.Len() > 0
}

// Starting reports whether the node has just started and does not know the cluster's users yet.
func (n *Node) Starting() bool { return n.access.Users() == nil }

// Authenticate returns the access of the user with the given name and secret. It returns
// ErrWrongSecret if they don't match, and kv.ErrUnavailable if the node has just started and does
// not know the users yet. While the cluster has no users, every secret is wrong.
func (n *Node) Authenticate(ctx context.Context, name, secret string) (Access, error) {
	client, err := n.access.Authenticate(ctx, cmp.Or(name, defaultUser), secret)
	return Access{client}, err
}

// AuthenticateSecret is Authenticate for clients that give no name: the secret identifies the user.
func (n *Node) AuthenticateSecret(ctx context.Context, secret string) (Access, error) {
	client, err := n.access.AuthenticateSecret(ctx, secret)
	return Access{client}, err
}

// Certified returns the access of a client whose certificate UserTLS has accepted. As everywhere,
// node certificates have full access, and so have all clients while the cluster has no users.
func (n *Node) Certified(state *tls.ConnectionState) (Access, error) {
	client, err := n.access.Certified(state)
	return Access{client}, err
}

// User returns the name of the client's user or certificate, such as "ann" or "node/n1". It returns "" if the client
// has not authenticated.
func (a Access) User() string { return a.client.User() }

// May reports whether the client has a role for a bucket; for kv.AllBuckets, whether it has that
// role for every bucket.
func (a Access) May(role kv.Role, bucket string) bool { return a.client.May(role, bucket) }

// Needs returns an error unless the client has a role for a bucket. It counts and logs refusals.
func (a Access) Needs(role kv.Role, bucket string) error { return a.client.Needs(role, bucket) }

// Allows returns an error unless the client may read or, if write is set, write keys of a bucket.
func (a Access) Allows(bucket string, write bool) error {
	if write {
		return a.Needs(kv.RoleWrite, bucket)
	}
	return a.Needs(kv.RoleRead, bucket)
}

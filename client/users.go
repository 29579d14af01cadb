package client

import (
	"context"
	"fmt"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/transport/certs"
)

// Users returns the cluster's users, sorted by name. While there are none, every client has all
// permissions. Calls about users need kv.RoleAdmin for kv.AllBuckets.
func (c *Client) Users(ctx context.Context) ([]kv.User, error) {
	a, err := c.users(ctx, wire.UserRequest{Op: wire.UserList})
	return a.Users, err
}

// User returns the user that the client's certificate names, or "" for the certificate of a node,
// which has all permissions.
func (c *Client) User() string {
	own := c.conn().trans.Self()
	if own.Role == certs.RoleNode {
		return ""
	}
	return own.Name
}

// NewUser describes the user that AddUser creates.
type NewUser struct {
	Name   string
	Grants kv.Grants
	Secret bool // generate a secret, for clients without a certificate of this user
}

// AddUser adds a user. It returns the generated secret, which cannot be retrieved later, or "" if
// none was requested. The first user must have kv.RoleAdmin for kv.AllBuckets: from then on,
// clients have only the permissions of their users. AddUser returns kv.ErrExists if the name is
// taken, and kv.ErrUnknown if the user may or may not have been added. The first user takes rights away, as described
// for SetUser.
func (c *Client) AddUser(ctx context.Context, u NewUser) (secret string, err error) {
	r := wire.UserRequest{Op: wire.UserAdd, Name: u.Name, Grants: u.Grants}
	if u.Secret {
		r.Secret = wire.SecretMade
	}
	a, err := c.users(ctx, r)
	return a.Secret, err
}

// UserChange describes what SetUser changes.
type UserChange struct {
	Grants      kv.Grants // replace the user's grants; nil keeps them, an empty value removes them all
	NewSecret   bool      // generate a secret, which replaces the old one
	EraseSecret bool      // remove the secret
}

// SetUser changes a user. If the change takes rights away, it succeeds only once every node applies it, even to open
// connections. Otherwise the change stays, and SetUser returns kv.ErrUnknown with the names of the other nodes, and any new
// secret. Those nodes apply it within a second of reaching the rest. To check, repeat the call.
//
// SetUser returns the new secret if one was requested. It returns kv.ErrInvalid if the user does
// not exist or if nobody could manage users afterwards, and kv.ErrUnknown as AddUser does.
func (c *Client) SetUser(ctx context.Context, name string, change UserChange) (secret string, err error) {
	r := wire.UserRequest{Op: wire.UserSet, Name: name, Regrants: change.Grants != nil, Grants: change.Grants}
	switch {
	case change.NewSecret && change.EraseSecret:
		return "", fmt.Errorf("%w: want either NewSecret or EraseSecret, not both", kv.ErrInvalid)
	case change.NewSecret:
		r.Secret = wire.SecretMade
	case change.EraseSecret:
		r.Secret = wire.SecretErased
	}
	a, err := c.users(ctx, r)
	return a.Secret, err
}

// RemoveUser removes a user. Its certificates stay invalid, even if the name is added again. Errors are as for SetUser.
func (c *Client) RemoveUser(ctx context.Context, name string) error {
	_, err := c.users(ctx, wire.UserRequest{Op: wire.UserRemove, Name: name})
	return err
}

func (c *Client) users(ctx context.Context, r wire.UserRequest) (wire.UserAnswer, error) {
	if r.Op != wire.UserList {
		if err := kv.CheckUserName(r.Name); err != nil {
			return wire.UserAnswer{}, err
		}
		if err := r.Grants.Check(); err != nil {
			return wire.UserAnswer{}, err
		}
	}
	ctx, cancel := c.deadline(ctx)
	defer cancel()
	return c.conn().coord.Users(ctx, r)
}

package redis

import (
	"errors"
	"time"

	"github.com/manykv/manykv/internal/resp"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/kv"
)

const (
	errNoAuth     = resp.Error("NOAUTH Authentication required.")
	errNoUsers    = resp.Error("ERR AUTH <password> called without any password configured for the default user. Are you sure your configuration is correct?")
	errWrong      = resp.Error("WRONGPASS invalid username-password pair or user is disabled.")
	errUnselected = resp.Error("ERR no database is selected, as the last SELECT failed: SELECT one first")
)

// open reports whether clients may skip authentication.
func (s *Server) open() bool {
	return s.cfg.Authenticate == nil || s.cfg.Anonymous != nil && s.cfg.Anonymous.May(kv.RoleRead, kv.AllBuckets)
}

// starting reports whether the node does not know its users yet.
func (s *Server) starting() bool { return s.cfg.Starting != nil && s.cfg.Starting() }

// loading reports whether a command must fail because the node does not know its users yet. Unlike starting, it first
// waits for them if the cluster is only upgrading its format, as every new cluster does.
func (s *Server) loading() bool { return !s.open() && s.starting() }

// startPoll is how often a new connection checks whether the node has started.
const startPoll = 10 * time.Millisecond

// awaitStart holds a new connection until the node knows its users. Libraries give up if their handshake fails.
func (c *conn) awaitStart() {
	for c.s.starting() && c.draining.Load() == nil && time.Since(c.began) < c.s.cfg.Timeout {
		if !wait.For(c.ctx, startPoll) {
			return
		}
	}
}

// known reports whether the client is authenticated or need not be.
func (c *conn) known() bool { return c.client.user != "" || c.s.open() }

// authError returns why a client must not send commands yet, or nil if it is known.
func (c *conn) authError() error {
	anonymous := c.s.cfg.Anonymous
	loading := anonymous != nil && errors.Is(anonymous.Allows(c.s.cfg.Databases[c.db], false), kv.ErrUnavailable)
	switch {
	case c.known(): // not earlier: loading may have ended meanwhile
		return nil
	case loading:
		return resp.ErrLoading
	}
	return errNoAuth
}

// usesDatabase reports whether a command depends on the selected database.
func (q *command) usesDatabase() bool { return q.keys != noKey || q.stores }

// permit returns an error unless the client may run a command.
func (c *conn) permit(cmd *command) error {
	bucket := c.s.cfg.Databases[c.db]
	switch {
	case c.client.user != "":
		if !cmd.usesDatabase() {
			return nil
		}
		return c.access.Allows(bucket, cmd.writes)
	case c.s.cfg.Authenticate == nil:
		return nil
	case c.s.cfg.Anonymous == nil:
		return errNoAuth
	}
	switch err := c.s.cfg.Anonymous.Allows(bucket, cmd.writes); {
	case errors.Is(err, kv.ErrUnavailable) && cmd.name == "multi":
		return nil // otherwise commands that arrive after the users are known would run outside the transaction
	case errors.Is(err, kv.ErrUnavailable) && cmd.name == "select":
		return nil // otherwise the connection would stay without a database
	case errors.Is(err, kv.ErrUnavailable):
		return resp.ErrLoading
	case err != nil:
		return errNoAuth
	}
	return nil
}

// mayUse returns an error unless the client may read, or write, a database.
func (c *conn) mayUse(db int, write bool) error {
	if a := c.reader(); a != nil {
		return a.Allows(c.s.cfg.Databases[db], write)
	}
	return nil
}

// defaultUser is the user of clients that authenticate without a name.
const defaultUser = "default"

func (c *conn) authenticate(user, secret string) error {
	switch {
	case c.s.loading():
		return resp.ErrLoading
	case user == defaultUser && c.s.open():
		return nil
	case c.s.cfg.Authenticate == nil:
		return errWrong
	}
	// Ask even if there seem to be no users: the first one may be new, and Authenticate looks for it.
	ctx, cancel := c.context()
	defer cancel()
	var access Access
	err := c.s.wrong.Check(ctx, c.raw.RemoteAddr().String(), func() (err error) {
		access, err = c.s.cfg.Authenticate(ctx, user, secret)
		return err
	})
	switch {
	case errors.Is(err, kv.ErrAccessDenied):
		return errWrong
	case err != nil:
		return err
	}
	c.access, c.client.user = access, user
	c.box.use(access)
	return nil
}

// reader returns what the client may read; nil: everything.
func (c *conn) reader() Access {
	if c.client.user != "" || c.s.cfg.Authenticate == nil {
		return c.access
	}
	return c.s.cfg.Anonymous
}

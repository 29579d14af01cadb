package redis

import (
	"fmt"
	"slices"
	"time"

	"github.com/manykv/manykv/gateway/redis/values"
	"github.com/manykv/manykv/internal/resp"
)

var connectionCommands = []command{
	{name: "hello", arity: -1, early: true, alone: true, run: hello, summary: "Selects the protocol version, and can authenticate."},
	{name: "auth", arity: -2, early: true, alone: true, run: thenOK(auth), summary: "Authenticates."},
	{name: "select", arity: 2, alone: true, run: thenOK(selectDatabase), summary: "Selects a database."},
	{name: "ping", arity: -1, run: ping, summary: "Returns PONG, or its argument."},
	{name: "echo", arity: 2, run: echo, summary: "Returns its argument."},
	{name: "quit", arity: -1, early: true, atOnce: true, run: quit, summary: "Closes the connection."},
	{name: "reset", arity: 1, early: true, atOnce: true, run: resetConn, summary: "Resets the connection to its initial state."},
}

func ping(c *conn, args [][]byte) error {
	if c.listensOnly() && len(args) <= 2 {
		c.out.Message("pong", string(slices.Concat(args[1:]...)))
		return nil
	}
	switch len(args) {
	case 1:
		c.out.Simple("PONG")
	case 2:
		c.out.Bulk(args[1])
	default:
		return values.ErrArity("ping")
	}
	return nil
}

func echo(c *conn, args [][]byte) error {
	if c.listedMasters {
		c.listedMasters = false // later ones are not part of the handshake
		if err := c.checkReady(); err != nil {
			return err
		}
	}
	c.out.Bulk(args[1])
	return nil
}

func quit(c *conn, _ [][]byte) error {
	c.out.OK()
	c.closing = true
	return nil
}

func resetConn(c *conn, _ [][]byte) error {
	c.leaveFeeds()
	c.endTransaction()
	c.db = 0
	c.unselected = false
	c.client = client{}
	c.silent = answers
	c.access = nil
	c.unknownSince = time.Now()
	c.out.V3 = false
	c.out.Simple("RESET")
	return nil
}

func selectDatabase(c *conn, args [][]byte) error {
	n, ok := resp.ParseInteger(args[1])
	if !ok {
		return values.ErrNotInteger
	}
	if n < 0 || n > MaxDatabase || c.s.cfg.Databases[int(n)] == "" {
		return resp.Error("ERR DB index is out of range: the setting redis_databases gives no bucket to database " + string(args[1]))
	}
	if c.caching.broadcast {
		if err := c.broadcast(int(n)); err != nil {
			return err
		}
	}
	c.db = int(n)
	return nil
}

func auth(c *conn, args [][]byte) error {
	if len(args) > 3 {
		return values.ErrSyntax
	}
	user, secret := defaultUser, args[len(args)-1]
	if len(args) == 3 {
		user = string(args[1])
	} else if c.s.open() {
		return errNoUsers
	}
	return c.authenticate(user, string(secret))
}

// hello implements HELLO [version [AUTH user secret] [SETNAME name]].
func hello(c *conn, args [][]byte) error {
	v3 := c.out.V3
	if len(args) > 1 {
		n, ok := resp.ParseInteger(args[1])
		switch {
		case !ok:
			return resp.Error("ERR Protocol version is not an integer or out of range")
		case n != 2 && n != 3:
			return resp.Error("NOPROTO unsupported protocol version")
		}
		v3 = n == 3
		if v3 != c.out.V3 && (c.caching.on || c.subs.count() > 0) {
			return errVersionFixed
		}
	}
	name := c.client.name
	var user, secret []byte
	for rest := args[min(len(args), 2):]; len(rest) > 0; {
		switch word := values.Lower(rest[0]); {
		case word == "auth" && len(rest) > 2:
			user = rest[1]
			secret = rest[2]
			rest = rest[3:]
		case word == "setname" && len(rest) > 1:
			name, rest = string(rest[1]), rest[2:]
			if !isWord(name) {
				return errClientWord("Client names")
			}
		default:
			return resp.Error(fmt.Sprintf("ERR Syntax error in HELLO option '%s'", values.Clip(rest[0], 128)))
		}
	}
	if user != nil {
		if err := c.authenticate(string(user), string(secret)); err != nil {
			return err
		}
	}
	if c.s.loading() {
		return resp.ErrLoading
	}
	if !c.known() {
		return resp.Error("NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO <proto> AUTH <user> <pass> option can be used to authenticate the client and select the RESP protocol version at the same time")
	}
	if c.s.sentinel.lettuce.Load() {
		if err := c.checkReady(); err != nil {
			return err
		}
	}
	c.out.V3, c.client.name = v3, name
	c.out.Value(resp.Map{
		"server", "redis", "version", redisVersion, "proto", c.protocol(), "id", c.id,
		"mode", "standalone", "role", "master", "modules", []any{},
	})
	return nil
}

func (c *conn) protocol() int {
	if c.out.V3 {
		return 3
	}
	return 2
}

package redis

import (
	"context"
	"slices"
	"strings"

	"github.com/manykv/manykv/gateway/redis/values"
	"github.com/manykv/manykv/internal/resp"
)

// trackingParts are the subcommands of CLIENT for client-side caching.
var trackingParts = []command{
	{name: "client|tracking", arity: -3, alone: true, run: thenOK(clientTracking), summary: "Notifies the client when keys that it has read change, so that it can cache them."},
	{name: "client|caching", arity: 3, alone: true, local: true, run: thenOK(clientCaching), summary: "Sets whether the keys of the next command are tracked."},
	{name: "client|trackinginfo", arity: 2, run: returning(clientTrackingInfo), summary: "Describes the settings of CLIENT TRACKING."},
	{name: "client|getredir", arity: 2, run: returning(clientRedirect), summary: "Returns 0, or -1 without CLIENT TRACKING."},
}

// caching has a client's settings for client-side caching.
type caching struct {
	on            bool
	optIn, optOut bool
	given         bool // CLIENT CACHING was the last command, or the one before MULTI
	noLoop        bool // NOLOOP
	broadcast     bool
	prefixes      []string // for BCAST
}

// wants reports whether the keys that a command reads are to be tracked.
func (t *caching) wants(cmd *command) bool {
	return t.on && !t.broadcast && !cmd.writes && cmd.keys != noKey && (!t.optIn || t.given) && (!t.optOut || !t.given)
}

// remember tracks keys that the client is about to read.
func (c *conn) remember(keys []string) {
	if len(keys) == 0 {
		return
	}
	f := c.feeds[c.db]
	if f == nil {
		f = c.awaitReady(c.db)
	}
	f.remember(c, keys)
}

// remember tracks the keys that the client may cache.
func (p *pipeline) remember() {
	var keys []string
	for i := 0; p.c.caching.on && i < len(p.calls); i++ {
		if c := &p.calls[i]; c.cached {
			p.cached = true
			keys = append(keys, c.keys...)
		}
	}
	p.c.remember(keys)
}

// written returns the keys that the reply of an operation makes outdated in the client's cache, and whether the client
// may also cache that reply.
func (p *pipeline) written(o *operation) (keys []string, cached bool) {
	calls := o.calls
	switch {
	case !p.c.caching.on, o.role == transactionPart:
		return nil, false
	case o.role == assembly:
		calls = o.divided.calls
	}
	for i := range calls {
		cached = cached || calls[i].cached
		switch c := &calls[i]; {
		case c.script != nil:
			keys = append(keys, c.script.written...)
		case c.cmd.writes:
			keys = append(keys, c.keys...)
		}
	}
	return keys, cached
}

// wrote invalidates keys that the client has written itself, if it may have cached them. If keep is set, they stay
// tracked, because a reply that follows may have their values. The invalidation goes between the previous reply and
// that of the write. Any earlier, the client would cache an old value from a reply that follows it.
func (c *conn) wrote(keys []string, keep bool) {
	if len(keys) == 0 || !c.caching.on || c.caching.noLoop {
		return
	}
	for _, f := range c.feeds {
		if f.bucket == c.s.cfg.Databases[c.db] { // several databases may share it
			c.push(f.wrote(c, keys, keep))
		}
	}
}

// flushed tells the client to drop its cache, because it has cleared a database. Redis does so even with NOLOOP.
func (c *conn) flushed() {
	if c.caching.on {
		c.push(invalidation())
	}
}

const (
	errTrackingVersion = resp.Error("ERR CLIENT TRACKING needs protocol version 3, which has messages between replies: send HELLO 3 first")
	errRedirect        = resp.Error("ERR REDIRECT is not possible: the other client may be connected to another node. Use a connection with protocol version 3 (HELLO 3) for tracking")
	errSwitchBroadcast = resp.Error("ERR You can't switch BCAST mode on/off before disabling tracking for this client, and then re-enabling it with a different mode.")
	errSwitchOptions   = resp.Error("ERR You can't switch OPTIN/OPTOUT mode before disabling tracking for this client, and then re-enabling it with a different mode.")
	errVersionFixed    = resp.Error("ERR the protocol version cannot change while the client receives notifications: send RESET first")
)

// clientTracking implements CLIENT TRACKING ON|OFF [BCAST] [PREFIX prefix …] [OPTIN] [OPTOUT] [NOLOOP].
func clientTracking(c *conn, args [][]byte) error {
	next, err := parseTracking(args[3:])
	if err != nil {
		return err
	}
	switch values.Lower(args[2]) {
	case "on":
	case "off":
		c.endTracking()
		return nil
	default:
		return values.ErrSyntax
	}
	now := &c.caching
	switch {
	case !c.out.V3:
		return errTrackingVersion
	case len(next.prefixes) > 0 && !next.broadcast:
		return resp.Error("ERR PREFIX option requires BCAST mode to be enabled")
	case now.on && now.broadcast != next.broadcast:
		return errSwitchBroadcast
	case next.broadcast && (next.optIn || next.optOut):
		return resp.Error("ERR OPTIN and OPTOUT are not compatible with BCAST")
	case next.optIn && next.optOut:
		return resp.Error("ERR You can't specify both OPTIN mode and OPTOUT mode")
	case next.optIn && now.optOut || next.optOut && now.optIn:
		return errSwitchOptions
	}
	if next.broadcast {
		if next.prefixes, err = joinPrefixes(now.prefixes, next.prefixes); err != nil {
			return err
		}
	}
	next.on = true
	c.caching = next
	if next.broadcast {
		if err := c.broadcast(c.db); err != nil {
			c.endTracking()
			return err
		}
	}
	return nil
}

// broadcast notifies the client of changes to all keys of a database with its prefixes.
func (c *conn) broadcast(db int) error {
	if err := c.mayUse(db, false); err != nil {
		return err
	}
	c.awaitReady(db).broadcast(c)
	return nil
}

// awaitReady waits briefly for the feed of a database. If the feed is not ready in time, it will later tell the client
// to drop everything.
func (c *conn) awaitReady(db int) *feed {
	ctx, cancel := context.WithTimeout(c.s.ctx, readyWait)
	defer cancel()
	f := c.joinFeed(db)
	f.await(ctx)
	return f
}

func parseTracking(args [][]byte) (t caching, err error) {
	for ; len(args) > 0; args = args[1:] {
		switch word := values.Lower(args[0]); {
		case word == "redirect" && len(args) > 1:
			return t, errRedirect
		case word == "bcast":
			t.broadcast = true
		case word == "optin":
			t.optIn = true
		case word == "optout":
			t.optOut = true
		case word == "noloop":
			t.noLoop = true
		case word == "prefix" && len(args) > 1:
			t.prefixes = append(t.prefixes, string(args[1]))
			args = args[1:]
		default:
			return t, values.ErrSyntax
		}
	}
	return t, nil
}

// joinPrefixes adds prefixes to a client's existing ones; none means all keys. No prefix may begin with another one.
func joinPrefixes(old, more []string) ([]string, error) {
	if len(more) == 0 && !slices.Contains(old, "") {
		return slices.Concat([]string{""}, old), nil
	}
	overlap := func(one, other, which string) error {
		if !strings.HasPrefix(one, other) && !strings.HasPrefix(other, one) {
			return nil
		}
		return resp.Error("ERR Prefix '" + one + "' overlaps with " + which + " prefix '" + other + "'. Prefixes for a single client must not overlap.")
	}
	for i, one := range more {
		for _, other := range old {
			if err := overlap(one, other, "an existing"); err != nil {
				return nil, err
			}
		}
		for _, other := range more[i+1:] {
			if err := overlap(one, other, "another provided"); err != nil {
				return nil, err
			}
		}
	}
	return slices.Sorted(slices.Values(slices.Concat(old, more))), nil
}

// endTracking reverses CLIENT TRACKING ON.
func (c *conn) endTracking() {
	if !c.caching.on {
		return
	}
	if c.subs.count() == 0 {
		c.leaveFeeds()
		return
	}
	for _, f := range c.feeds {
		f.endTracking(c)
	}
	c.caching = caching{}
}

func clientCaching(c *conn, args [][]byte) error {
	t := &c.caching
	yes := values.Lower(args[2]) == "yes"
	switch {
	case !t.on:
		return resp.Error("ERR CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or OPTOUT mode enabled")
	case !yes && values.Lower(args[2]) != "no":
		return values.ErrSyntax
	case yes && !t.optIn:
		return resp.Error("ERR CLIENT CACHING YES is only valid when tracking is enabled in OPTIN mode.")
	case !yes && !t.optOut:
		return resp.Error("ERR CLIENT CACHING NO is only valid when tracking is enabled in OPTOUT mode.")
	}
	t.given = true
	return nil
}

// clientRedirect returns 0 if the client itself receives the notifications, and -1 without tracking.
func clientRedirect(c *conn) any {
	if c.caching.on {
		return 0
	}
	return -1
}

func clientTrackingInfo(c *conn) any {
	t := &c.caching
	flags := wordsFor([]flag{
		{!t.on, "off"}, {t.on, "on"}, {t.broadcast, "bcast"}, {t.optIn, "optin"}, {t.optIn && t.given, "caching-yes"},
		{t.optOut, "optout"}, {t.optOut && t.given, "caching-no"}, {t.noLoop, "noloop"},
	})
	return resp.Map{"flags", flags, "redirect", clientRedirect(c), "prefixes", t.prefixes}
}

// useCaching resets the effect of CLIENT CACHING after the next command or transaction.
func (c *conn) useCaching(cmd *command) {
	if c.multi == nil && (cmd == nil || !strings.HasPrefix(cmd.name, "client|")) {
		c.caching.given = false
	}
}

package redis

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/manykv/manykv/gateway/redis/values"
	"github.com/manykv/manykv/internal/resp"
)

var subscriptionCommands = []command{
	{name: "subscribe", arity: -2, alone: true, run: ofKind(byChannel, subscribe), summary: "Subscribes to channels of keyspace notifications."},
	{name: "psubscribe", arity: -2, alone: true, run: ofKind(byPattern, subscribe), summary: "Subscribes to patterns for channels of keyspace notifications."},
	{name: "unsubscribe", arity: -1, alone: true, run: ofKind(byChannel, unsubscribe), summary: "Unsubscribes from channels."},
	{name: "punsubscribe", arity: -1, alone: true, run: ofKind(byPattern, unsubscribe), summary: "Unsubscribes from patterns."},
}

// subscriptions has a client's subscriptions by kind: to channels and to patterns.
type subscriptions [2]map[string]struct{}

const (
	byChannel = iota
	byPattern
)

func (s *subscriptions) count() int { return len(s[byChannel]) + len(s[byPattern]) }

// ofKind makes a command for one kind of subscription.
func ofKind(kind int, run func(c *conn, args [][]byte, kind int) error) func(c *conn, args [][]byte) error {
	return func(c *conn, args [][]byte) error { return run(c, args, kind) }
}

const (
	errManySubscriptions = resp.Error("ERR too large: more subscriptions than a batch may have keys")
	errNoFeed            = resp.Error("TRYAGAIN no shard is reachable, so changes cannot be followed; nothing was subscribed to")
)

// errChannel refuses a channel or pattern that would never receive a message.
func errChannel(name []byte) error {
	return resp.Error("ERR '" + values.Clip(name, 128) + "' has no messages: there is no PUBLISH, only __keyspace@0__:KEY and __keyevent@0__:EVENT, where EVENT is set, del or expired; other databases have the same channels")
}

// databasesOf returns the databases with notifications in a channel, or in channels that match a pattern.
func (s *Server) databasesOf(name []byte, kind int) (all []int) {
	begin := string(name)
	if kind == byPattern {
		begin = string(values.LiteralPrefix(name))
	}
	for _, db := range s.cfg.sorted {
		keys, events := keyspace(db), keyevent(db)
		is := strings.HasPrefix(begin, keys) || kind == byPattern && strings.HasPrefix(keys, begin)
		for _, event := range []string{eventSet, eventDelete, eventExpire} {
			is = is || begin == events+event || kind == byPattern && values.Matches(name, []byte(events+event))
		}
		if is {
			all = append(all, db)
		}
	}
	return all
}

// subscribe implements SUBSCRIBE and PSUBSCRIBE. It replies with one message per channel, and subscribes to all or
// none.
func subscribe(c *conn, args [][]byte, kind int) error {
	if c.subs.count()+len(args) > c.s.cfg.Limits.BatchKeys {
		return errManySubscriptions
	}
	defer c.leaveUnusedFeeds() // has an effect only if subscribing fails
	ctx, cancel := c.context()
	defer cancel()
	about := make([][]int, len(args))
	for i, name := range args[1:] {
		all := c.s.databasesOf(name, kind)
		if len(all) == 0 && isSentinelChannel(name, kind) {
			c.monitors.Store(true)
			c.s.useSentinel()
			continue
		}
		if len(all) == 0 {
			return errChannel(name)
		}
		var err error
		if about[i], err = c.joinFeeds(ctx, all); err != nil {
			return err
		}
	}
	if c.subs[kind] == nil {
		c.subs[kind] = make(map[string]struct{})
	}
	for i, name := range args[1:] {
		c.subs[kind][string(name)] = struct{}{}
		for _, db := range about[i] {
			c.joinFeed(db).subscribe(c, string(name), kind)
		}
		c.answerSubscription(args[0], string(name))
	}
	return nil
}

// joinFeeds waits until the changes of some databases are reported, and returns the databases that the client may
// read. It fails if there are none.
func (c *conn) joinFeeds(ctx context.Context, dbs []int) (joined []int, err error) {
	var refused error
	for _, db := range dbs {
		err := c.mayUse(db, false)
		if err == nil {
			if _, err = c.s.bucket(ctx, db); err != nil && !errors.Is(err, errUntagged) {
				return nil, err
			}
		}
		if err != nil {
			refused = cmp.Or(refused, err)
			continue
		}
		c.joinFeed(db)
		joined = append(joined, db)
	}
	if len(joined) == 0 {
		return nil, refused
	}
	for _, db := range joined {
		if !c.joinFeed(db).await(ctx) {
			return nil, errNoFeed
		}
	}
	return joined, nil
}

// answerSubscription sends a subscription command's reply for one channel.
func (c *conn) answerSubscription(command []byte, name any) {
	c.out.Push(3)
	c.out.Text(values.Lower(command))
	c.out.Value(name)
	c.out.Integer(int64(c.subs.count()))
}

func unsubscribe(c *conn, args [][]byte, kind int) error {
	var names []string
	for _, name := range args[1:] {
		names = append(names, string(name))
	}
	if len(args) == 1 {
		names = slices.Sorted(maps.Keys(c.subs[kind]))
	}
	for _, name := range names {
		for _, f := range c.feeds {
			f.unsubscribe(c, name, kind)
		}
	}
	c.answerMessages()
	for _, name := range names {
		delete(c.subs[kind], name)
		c.answerSubscription(args[0], name)
	}
	if len(names) == 0 {
		c.answerSubscription(args[0], nil)
	}
	c.leaveUnusedFeeds()
	return nil
}

// listensOnly reports whether the client may only send subscription commands: in protocol version 2, it could not
// distinguish replies from messages.
func (c *conn) listensOnly() bool { return !c.out.V3 && c.subs.count() > 0 }

// errListens refuses a command from a client that may only send subscription commands.
func errListens(cmd *command) error {
	switch cmd.name {
	case "subscribe", "psubscribe", "unsubscribe", "punsubscribe", "ping", "quit", "reset":
		return nil
	}
	return resp.Error("ERR Can't execute '" + cmd.name + "': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context")
}

package redis

import (
	"strconv"

	"github.com/manykv/manykv/gateway/redis/values"
	"github.com/manykv/manykv/internal/resp"
	"github.com/manykv/manykv/kv"
)

// listeners has the clients that are subscribed to notifications of a database, by kind and name of the subscription.
// The value says whether the client uses protocol version 3.
type listeners struct {
	of *feed
	by [2]map[string]map[*conn]bool
}

// Names of events. The store reports which pairs have changed, not which command changed them.
const (
	eventSet    = "set"
	eventDelete = "del"
	eventExpire = "expired"
)

// keyspace and keyevent return the prefixes of a database's channels. There is one channel per key, whose messages are
// event names, and one per event name, whose messages are keys.
func keyspace(db int) string { return "__keyspace@" + strconv.Itoa(db) + "__:" }
func keyevent(db int) string { return "__keyevent@" + strconv.Itoa(db) + "__:" }

// publish notifies listeners of changes, in order.
func (l *listeners) publish(events []kv.Event) {
	if len(l.by[byChannel])+len(l.by[byPattern]) == 0 {
		return
	}
	messages := make(map[*conn]*resp.Writer)
	for i := range events {
		key, name := redisKey(events[i].Key), eventSet
		switch {
		case events[i].Expired:
			name = eventExpire
		case events[i].Kind == kv.EventDelete:
			name = eventDelete
		}
		l.send(messages, keyspace(l.of.db)+key, name)
		l.send(messages, keyevent(l.of.db)+name, key)
	}
	for c, m := range messages {
		c.tell(l.of.bucket, m.Buf)
	}
}

// send adds a channel's message to the messages of each subscriber.
func (l *listeners) send(messages map[*conn]*resp.Writer, name, text string) {
	to := func(c *conn, v3 bool) *resp.Writer {
		m := messages[c]
		if m == nil {
			m = &resp.Writer{V3: v3}
			messages[c] = m
		}
		return m
	}
	for c, v3 := range l.by[byChannel][name] {
		to(c, v3).Message("message", name, text)
	}
	for wanted, clients := range l.by[byPattern] {
		if values.Matches([]byte(wanted), []byte(name)) {
			for c, v3 := range clients {
				to(c, v3).Message("pmessage", wanted, name, text)
			}
		}
	}
}

// disconnect closes the connections of all listeners, which tells them that they may have missed changes.
func (l *listeners) disconnect() {
	for _, by := range l.by {
		for _, clients := range by {
			for c := range clients {
				c.end("it may have missed changes of " + l.of.bucket)
			}
		}
	}
}

// subscribe notifies a client of messages in a channel, or in all channels that match a pattern.
func (f *feed) subscribe(c *conn, name string, kind int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	put(f.subscribers.by[kind], name, c, c.out.V3)
}

func (f *feed) unsubscribe(c *conn, name string, kind int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	remove(f.subscribers.by[kind], name, c)
}

func put[T any](by map[string]map[*conn]T, name string, c *conn, with T) {
	if by[name] == nil {
		by[name] = make(map[*conn]T)
	}
	by[name][c] = with
}

func remove[T any](by map[string]map[*conn]T, name string, c *conn) {
	delete(by[name], c)
	if len(by[name]) == 0 {
		delete(by, name)
	}
}

func (l *listeners) leave(c *conn) {
	for kind, names := range c.subs {
		for name := range names {
			remove(l.by[kind], name, c)
		}
	}
}

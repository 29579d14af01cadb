package redis

import (
	"bytes"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/gateway/redis/values"
	"github.com/manykv/manykv/internal/resp"
)

var serverCommands = []command{
	{name: "command", arity: -1, run: describeCommands, parts: []command{
		{name: "command|count", arity: 2, run: returning(countCommands), summary: "Returns the number of commands."},
		{name: "command|docs", arity: -2, run: documentCommands, summary: "Describes what commands do."},
		{name: "command|getkeys", arity: -3, run: commandKeys, summary: "Returns the keys in a command."},
		{name: "command|info", arity: -2, run: describeCommands, summary: "Describes the arguments of commands."},
		{name: "command|list", arity: -2, run: listCommands, summary: "Returns the names of all commands."},
	}, summary: "Describes the commands."},
	{name: "client", arity: -2, parts: clientParts, summary: "A container for commands about the connection."},
	{name: "config", arity: -2, parts: []command{
		{name: "config|get", arity: -3, run: configGet, summary: "Returns the settings that tools commonly read."},
		{name: "config|set", arity: -4, run: thenOK(configSet), summary: "Accepts notify-keyspace-events, without effect: all subscribers are notified."},
	}, summary: "A container for commands about settings."},
	{name: "memory", arity: -2, parts: []command{
		{name: "memory|usage", arity: -3, keys: subcommandKey, needs: coordinator.WithValue, act: values.MemoryUsage, summary: "Returns the bytes of a key and its value."},
	}, summary: "A container for commands about sizes."},
	{name: "info", arity: -1, run: info, summary: "Describes the server."},
	{name: "time", arity: 1, run: returning(currentTime), summary: "Returns the node's Unix time as seconds and microseconds."},
	{name: "wait", arity: 3, run: countReplicas, summary: "Returns how many other replicas have all previous writes."},
}

func countCommands(c *conn) any { return len(c.s.table) }

func listCommands(c *conn, args [][]byte) error {
	if len(args) > 2 {
		return values.ErrSyntax
	}
	c.out.Value(c.s.table.names())
	return nil
}

// asked returns the commands named in a COMMAND INFO or DOCS, with nil for unknown ones, or all commands if it names
// none.
func (t table) asked(args [][]byte) (all []*command) {
	if len(args) <= 2 {
		for _, name := range t.names() {
			all = append(all, t[name])
		}
		return all
	}
	for _, name := range args[2:] {
		first, part, _ := strings.Cut(values.Lower(name), "|")
		q := t[first]
		if q != nil && part != "" {
			q = q.part(part)
		}
		all = append(all, q)
	}
	return all
}

func describeCommands(c *conn, args [][]byte) error {
	all := c.s.table.asked(args)
	c.out.Array(len(all))
	for _, q := range all {
		if q == nil {
			c.out.NullArray()
		} else {
			c.out.Value(q.describe())
		}
	}
	return nil
}

// describe returns a command's entry in COMMAND INFO.
func (q *command) describe() []any {
	flags, category := resp.Set{resp.Simple("readonly")}, resp.Simple("@read")
	switch {
	case q.keys.counter > 0:
		flags, category = resp.Set{resp.Simple("noscript"), resp.Simple("movablekeys")}, "@scripting"
	case q.writes:
		flags, category = resp.Set{resp.Simple("write")}, "@write"
	case q.keys == noKey && !q.stores:
		flags, category = nil, "@connection"
	}
	parts := make([]any, len(q.parts))
	for i := range q.parts {
		parts[i] = q.parts[i].describe()
	}
	tips, specifications := []any{}, []any{} // command tips and key specifications
	return []any{q.name, q.arity, flags, q.keys.first, q.keys.last, q.keys.step, resp.Set{category}, tips, specifications, parts}
}

// commandKeys implements COMMAND GETKEYS.
func commandKeys(c *conn, args [][]byte) error {
	args = args[2:]
	q, err := c.s.table.find(args)
	switch {
	case q == nil:
		return resp.Error("ERR Invalid command specified")
	case err != nil:
		return resp.Error("ERR Invalid number of arguments specified for command")
	case q.keys == noKey:
		return resp.Error("ERR The command has no key arguments")
	}
	keys := q.keys.of(args)
	if len(keys) == 0 {
		return resp.Error("ERR Invalid arguments specified for command")
	}
	c.out.Array(q.keys.count(args))
	for i := 0; i < len(keys); i += q.keys.step {
		c.out.Bulk(keys[i])
	}
	return nil
}

func documentCommands(c *conn, args [][]byte) error {
	all := slices.DeleteFunc(c.s.table.asked(args), func(q *command) bool { return q == nil })
	c.out.Map(len(all))
	for _, q := range all {
		c.out.Text(q.name)
		c.out.Value(q.document())
	}
	return nil
}

func (q *command) document() resp.Map {
	says := resp.Map{"summary", q.summary, "group", q.family}
	if len(q.parts) == 0 {
		return says
	}
	parts := resp.Map{}
	for i := range q.parts {
		parts = append(parts, q.parts[i].name, q.parts[i].document())
	}
	return append(says, "subcommands", parts)
}

// configGet implements CONFIG GET for the settings that tools read.
func configGet(c *conn, args [][]byte) error {
	found := resp.Map{}
	for _, s := range [][2]string{
		{"appendonly", "yes"}, {"databases", strconv.Itoa(slices.Max(c.s.cfg.sorted) + 1)}, {"maxclients", strconv.Itoa(c.s.cfg.Clients)},
		{"maxmemory", "0"}, {"maxmemory-policy", "noeviction"}, {"notify-keyspace-events", notifies},
		{"proto-max-bulk-len", strconv.Itoa(c.s.cfg.Limits.ValueBytes)}, {"save", ""}, {"timeout", "0"},
	} {
		if slices.ContainsFunc(args[2:], func(pattern []byte) bool { return values.Matches([]byte(values.Lower(pattern)), []byte(s[0])) }) {
			found = append(found, s[0], s[1])
		}
	}
	c.out.Value(found)
	return nil
}

// notifies is the notify-keyspace-events with which Redis would send the same notifications: changes of strings and
// generic changes, expiry, in both kinds of channels.
const notifies = "g$xKE"

// configSet implements CONFIG SET for clients that turn on notifications before they subscribe.
func configSet(c *conn, args [][]byte) error {
	if len(args)%2 != 0 {
		return values.ErrArity("config|set")
	}
	for ; len(args) > 2; args = args[2:] {
		because := "it is a setting of the node"
		if values.Lower(args[2]) == "notify-keyspace-events" {
			const classes = "Ag$lshzxeKEtmdn"
			if len(bytes.Trim(args[3], classes)) == 0 {
				continue
			}
			because = "Invalid event class character. Use '" + classes + "'."
		}
		return resp.Error("ERR CONFIG SET failed (possibly related to argument '" + values.Clip(args[2], 128) + "') - " + because)
	}
	return nil
}

// currentTime uses the same clock as EXPIREAT.
func currentTime(*conn) any { return unixTime(time.Now()) }

// unixTime returns the reply to TIME: seconds and microseconds.
func unixTime(now time.Time) []string {
	return []string{strconv.FormatInt(now.Unix(), 10), strconv.Itoa(now.Nanosecond() / 1000)}
}

package redis

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/manykv/manykv/gateway/redis/values"
	"github.com/manykv/manykv/internal/resp"
)

// client is what a client has told us about itself.
type client struct {
	user, name, library, version string
}

// silence says which replies CLIENT REPLY has turned off.
type silence uint8

const (
	answers silence = iota
	skipsNext
	skipped // the current command is the one to skip
	skipsAll
)

var clientParts = append([]command{
	{name: "client|id", arity: 2, run: returning(clientID), summary: "Returns the connection's id."},
	{name: "client|setname", arity: 3, run: thenOK(clientSetName), summary: "Names the connection."},
	{name: "client|getname", arity: 2, run: returning(clientGetName), summary: "Returns the connection's name."},
	{name: "client|setinfo", arity: 4, run: thenOK(clientSetInfo), summary: "Sets the name or version of the client library."},
	{name: "client|info", arity: 2, run: clientInfo, summary: "Describes the connection."},
	{name: "client|list", arity: -2, run: clientInfo, summary: "Describes the connection, not the others."},
	{name: "client|no-evict", arity: 3, run: thenOK(clientFlag), summary: "Has no effect: clients are never disconnected to free memory."},
	{name: "client|no-touch", arity: 3, run: thenOK(clientFlag), summary: "Has no effect: reads never keep keys alive."},
	{name: "client|reply", arity: 3, alone: true, run: clientReply, summary: "Turns replies on or off."},
}, trackingParts...)

func clientID(c *conn) any { return c.id }

// isWord reports whether Redis accepts a text as a client name.
func isWord(s string) bool {
	return !strings.ContainsFunc(s, func(r rune) bool { return r < '!' || r > '~' })
}

func errClientWord(what string) error {
	return resp.Error("ERR " + what + " cannot contain spaces, newlines or special characters.")
}

func clientSetName(c *conn, args [][]byte) error {
	name := string(args[2])
	if !isWord(name) {
		return errClientWord("Client names")
	}
	c.client.name = name
	return nil
}

func clientGetName(c *conn) any {
	if c.client.name == "" {
		return nil
	}
	return c.client.name
}

func clientSetInfo(c *conn, args [][]byte) error {
	option, value := values.Lower(args[2]), string(args[3])
	var to *string
	switch option {
	case "lib-name":
		to = &c.client.library
	case "lib-ver":
		to = &c.client.version
	default:
		return resp.Error("ERR Unrecognized option '" + values.Clip(args[2], 128) + "'")
	}
	if !isWord(value) {
		return errClientWord(option)
	}
	*to = value
	return nil
}

// clientInfo replies with the same fields as Redis. Libraries fail if one is missing, so fields without a meaning here
// are 0.
func clientInfo(c *conn, _ [][]byte) error {
	multi := -1
	if c.multi != nil {
		multi = len(c.multi.queued)
	}
	capacity, unparsed, free := c.in.BufferUse()
	var text strings.Builder
	for _, f := range []field{
		{"id", c.id}, {"addr", c.raw.RemoteAddr()}, {"laddr", c.raw.LocalAddr()}, {"fd", 0}, {"name", c.client.name},
		{"age", int(time.Since(c.began).Seconds())}, {"idle", 0}, {"flags", c.flags()}, {"db", c.db}, {"sub", len(c.subs[byChannel])}, {"psub", len(c.subs[byPattern])}, {"ssub", 0},
		{"multi", multi}, {"watch", len(c.watch)}, {"qbuf", unparsed}, {"qbuf-free", free},
		{"argv-mem", 0}, {"multi-mem", 0}, {"rbs", cap(c.out.Buf)}, {"rbp", 0}, {"obl", len(c.out.Buf)}, {"oll", 0}, {"omem", 0},
		{"tot-mem", capacity + cap(c.out.Buf)}, {"events", "r"}, {"cmd", "client|info"}, {"user", cmp.Or(c.client.user, defaultUser)}, {"redir", clientRedirect(c)},
		{"resp", c.protocol()}, {"lib-name", c.client.library}, {"lib-ver", c.client.version},
	} {
		if text.Len() > 0 {
			text.WriteByte(' ')
		}
		fmt.Fprintf(&text, "%s=%v", f.name, f.value)
	}
	c.out.Verbatim(text.String() + "\n")
	return nil
}

// flags returns the letters with which Redis describes a connection.
func (c *conn) flags() string {
	letters := wordsFor([]flag{{c.subs.count() > 0, "P"}, {c.caching.on, "t"}, {c.caching.broadcast, "B"}, {c.multi != nil, "x"}})
	return cmp.Or(fmt.Sprint(letters...), "N")
}

// flag is a word that applies under a condition.
type flag struct {
	is   bool
	word string
}

func wordsFor(flags []flag) (words resp.Set) {
	for _, f := range flags {
		if f.is {
			words = append(words, f.word)
		}
	}
	return words
}

func clientFlag(c *conn, args [][]byte) error {
	if word := values.Lower(args[2]); word != "on" && word != "off" {
		return values.ErrSyntax
	}
	return nil
}

func clientReply(c *conn, args [][]byte) error {
	switch values.Lower(args[2]) {
	case "on":
		c.silent = answers
		c.out.OK()
	case "off":
		c.silent = skipsAll
	case "skip":
		if c.silent != skipsAll {
			c.silent = skipsNext
		}
	default:
		return values.ErrSyntax
	}
	return nil
}

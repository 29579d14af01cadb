package redis

import (
	"maps"
	"slices"
	"strings"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/gateway/redis/values"
	"github.com/manykv/manykv/internal/resp"
)

// command is an entry in the table of commands. It has one of act, run and parts.
type command struct {
	name    string
	arity   int      // number of arguments including the name, as in Redis: -n means n or more
	keys    keyPlace // positions of the keys
	family  string   // the command group in Redis's documentation
	summary string

	writes  bool
	deletes bool               // works on a full disk
	stores  bool               // uses the store without naming a key
	needs   coordinator.Detail // for read-only commands

	// act replies from the pairs of the command's keys, and may change them. It may run several times, until no other
	// writer was faster. Its error becomes the reply, and then nothing has changed.
	act func(p []*values.Pair, args [][]byte, out *resp.Writer) error
	// blind returns how to write without reading first. If it is nil or returns values.ReadsFirst, that is not possible.
	blind func(args [][]byte) values.BlindWrite
	// run executes the command and sends its reply.
	run func(c *conn, args [][]byte) error
	// parts has the subcommands. Their names begin with the command's name and '|'.
	parts []command

	early  bool // allowed before authentication
	atOnce bool // not queued after MULTI
	alone  bool // not allowed after MULTI
	local  bool // need not wait for earlier commands, and does not affect them
}

// keyPlace describes which arguments are keys, as in Redis's COMMAND.
type keyPlace struct {
	first, last int // a negative last counts from the end
	step        int
	counter     int // index of the argument with the number of keys after it; 0: none
}

// of returns the arguments from the first key to the last; every step-th is a key.
func (k keyPlace) of(args [][]byte) [][]byte {
	switch {
	case k.counter > 0:
		n, ok := resp.ParseInteger(args[k.counter])
		if rest := args[k.counter+1:]; ok && n >= 0 && n <= int64(len(rest)/k.step) {
			return rest[:int(n)*k.step]
		}
		return nil // the command itself reports the error
	case k.first == 0:
		return nil
	case k.last < 0:
		return args[k.first : len(args)+k.last+1]
	}
	return args[k.first : k.last+1]
}

// count returns the number of keys.
func (k keyPlace) count(args [][]byte) int {
	step := max(k.step, 1)
	return (len(k.of(args)) + step - 1) / step
}

var (
	noKey    = keyPlace{}
	oneKey   = keyPlace{first: 1, last: 1, step: 1}
	twoKeys  = keyPlace{first: 1, last: 2, step: 1}
	allKeys  = keyPlace{first: 1, last: -1, step: 1}
	keyPairs = keyPlace{first: 1, last: -1, step: 2}
	// subcommandKey follows the name of a subcommand.
	subcommandKey = keyPlace{first: 2, last: 2, step: 1}
	// scriptKeys is for scripts.
	scriptKeys = keyPlace{counter: 2, step: 1}
	// countedPairs is for MSETEX.
	countedPairs = keyPlace{counter: 1, step: 2}
)

func (q *command) blindWrite(args [][]byte) values.BlindWrite {
	if q.blind == nil || q.unpaired(args) {
		return values.BlindWrite{}
	}
	return q.blind(args)
}

// fits reports whether a command accepts this number of arguments.
func (q *command) fits(n int) bool { return n == q.arity || q.arity < 0 && n >= -q.arity }

// unpaired reports whether a command that takes pairs ends with a key without a value. Redis checks this only when the
// command runs.
func (q *command) unpaired(args [][]byte) bool { return q.keys == keyPairs && len(args)%2 == 0 }

// table has all commands by name. It never changes.
type table map[string]*command

func newTable() table {
	all := make(table)
	for _, family := range []struct {
		name     string
		commands []command
	}{
		{"string", stringCommands},
		{"string", numberCommands},
		{"bitmap", bitCommands},
		{"hash", hashCommands},
		{"generic", expiryCommands},
		{"generic", keyCommands},
		{"generic", searchCommands},
		{"transactions", transactionCommands},
		{"scripting", scriptCommands},
		{"pubsub", subscriptionCommands},
		{"connection", connectionCommands},
		{"server", serverCommands},
		{"server", sentinelCommands},
	} {
		for _, q := range family.commands {
			q.family = family.name
			if len(q.parts) > 0 {
				q.parts = append(slices.Clip(q.parts), helpOf(q.name, q.parts))
			}
			for i := range q.parts {
				q.parts[i].family = family.name
			}
			all[q.name] = &q
		}
	}
	return all
}

// helpOf returns the subcommand HELP, which lists the other subcommands.
func helpOf(name string, parts []command) command {
	return command{name: name + "|help", arity: 2, summary: "Lists these subcommands.", run: func(c *conn, _ [][]byte) error {
		c.out.Array(1 + 2*len(parts))
		c.out.Simple(strings.ToUpper(name) + " <subcommand> [<arg> ...]. Subcommands are:")
		for i := range parts {
			c.out.Simple(strings.ToUpper(parts[i].name[len(name)+1:]))
			c.out.Simple("    " + parts[i].summary)
		}
		return nil
	}}
}

// find returns the command of a request. If it also returns an error, the command is the one that the client meant, or
// nil if unknown.
func (t table) find(args [][]byte) (*command, error) {
	q := t.lookUp(args[0])
	if q == nil {
		return nil, unknownCommand(args)
	}
	if len(q.parts) > 0 && len(args) > 1 && q.fits(len(args)) {
		part := q.part(string(args[1]))
		if part == nil {
			return nil, resp.Error("ERR unknown subcommand '" + values.Clip(args[1], 128) + "'. Try " + strings.ToUpper(q.name) + " HELP.")
		}
		q = part
	}
	if !q.fits(len(args)) {
		return q, values.ErrArity(q.name)
	}
	return q, nil
}

// part returns a subcommand by its name, ignoring case; nil if there is none.
func (q *command) part(name string) *command {
	i := slices.IndexFunc(q.parts, func(p command) bool { return strings.EqualFold(p.name[len(q.name)+1:], name) })
	if i < 0 {
		return nil
	}
	return &q.parts[i]
}

// lookUp returns a command by its name, ignoring case.
func (t table) lookUp(name []byte) *command {
	var lower [32]byte
	if len(name) > len(lower) {
		return nil
	}
	for i, b := range name {
		if 'A' <= b && b <= 'Z' {
			b += 'a' - 'A'
		}
		lower[i] = b
	}
	return t[string(lower[:len(name)])]
}

// unknownCommand quotes as much of the command as Redis does.
func unknownCommand(args [][]byte) error {
	const maxBytes = 128
	var quoted strings.Builder
	for _, arg := range args[1:] {
		if quoted.Len() >= maxBytes {
			break
		}
		quoted.WriteString("'" + values.Clip(arg, maxBytes-quoted.Len()) + "' ")
	}
	return resp.Error("ERR unknown command '" + values.Clip(args[0], maxBytes) + "', with args beginning with: " + quoted.String())
}

// names returns the names of all commands in alphabetical order.
func (t table) names() []string { return slices.Sorted(maps.Keys(t)) }

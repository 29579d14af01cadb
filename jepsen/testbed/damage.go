//go:build linux

package testbed

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
)

// A node repairs a replica that has lost data, so no client may ever notice the bug that lost it.
// Only the node's log shows it. These lines enclose the parts of a log in which damage is expected.
const (
	damagedMark = "testbed: a fault damages this node's files"
	wipedMark   = "testbed: this node's data directory was emptied"
)

// damageMessages are the messages with which a node logs damage.
var damageMessages = []string{
	"replica is not participating in its Raft group",
	"a replica is damaged",
	"the store is damaged",
	"a record of the journal is damaged",
}

// ExpectDamage lets the node report damage from now until it is wiped.
func (n *Node) ExpectDamage() error { return n.markLog(damagedMark) }

func (n *Node) markLog(mark string) error {
	if n.log == nil {
		return nil
	}
	_, err := fmt.Fprintln(n.log, mark)
	return err
}

// UnexpectedDamage returns each node's first report of damage that no fault explains.
func (c *Cluster) UnexpectedDamage() error {
	var errs []error
	for _, node := range c.all {
		log, err := os.Open(node.log.Name())
		if err == nil {
			err = errors.Join(unexpectedDamage(log), log.Close())
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("node %s: %w", node.Name, err))
		}
	}
	return errors.Join(errs...)
}

func unexpectedDamage(log io.Reader) error {
	const maxLineBytes = 64 << 20
	lines := bufio.NewScanner(log)
	lines.Buffer(nil, maxLineBytes)
	for expected := false; lines.Scan(); {
		line := lines.Text()
		has := func(text string) bool { return strings.Contains(line, text) }
		switch {
		case has(damagedMark):
			expected = true
		case has(wipedMark):
			expected = false
		case !expected && slices.ContainsFunc(damageMessages, has):
			return fmt.Errorf("no fault had damaged its files, but it logged: %s", line)
		}
	}
	return lines.Err()
}

package gossip

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/manykv/manykv/cluster/internal/logging"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/sharding"
	"github.com/manykv/manykv/transport/pki"
)

// keysEvery is how often the gossip key file is checked, like certificate files.
const keysEvery = time.Minute

// watchKeys reloads changed gossip keys until the node stops.
func (a *Agent) watchKeys() {
	refused := logging.NewReminder()
	for range wait.Every(a.ctx, keysEvery) {
		if err := a.RenewKeys(); err != nil && refused.Due(err.Error()) {
			a.cfg.Logger.Warn("changed gossip keys rejected; still using the previous ones", "reason", err)
		}
	}
}

// RenewKeys reloads the gossip keys and uses them if they have changed.
func (a *Agent) RenewKeys() error {
	keys, err := a.readKeys()
	if err != nil {
		return err
	}
	a.renewing.Lock()
	defer a.renewing.Unlock()
	if slices.EqualFunc(keys, a.cfg.Keys, bytes.Equal) {
		return nil
	}
	ring := a.settings.Keyring
	a.cfg.Transport.UseGossipKeys(keys)
	for _, key := range keys {
		err = errors.Join(err, ring.AddKey(key))
	}
	err = errors.Join(err, ring.UseKey(keys[0]))
	for _, old := range a.cfg.Keys {
		if !slices.ContainsFunc(keys, func(key []byte) bool { return bytes.Equal(key, old) }) {
			err = errors.Join(err, ring.RemoveKey(old))
		}
	}
	if err != nil {
		return fmt.Errorf("gossip keys: %w", err)
	}
	a.cfg.Keys = keys
	a.cfg.Logger.Info("gossip keys renewed", "keys", len(keys))
	return nil
}

// readKeys reads the file in a goroutine, which it abandons when the node stops: the disk may hang.
func (a *Agent) readKeys() ([][]byte, error) {
	var found [][]byte
	err := wait.Until(a.ctx, func() (err error) {
		found, err = pki.ReadGossipKeys(a.cfg.KeyFile)
		return err
	})
	if err != nil {
		return nil, err
	}
	return found, nil
}

// KeyMismatches returns the nodes of the map m that use a gossip key that this node lacks. The
// result is seconds old at most, because rejoin keeps trying every node that is not alive.
func (a *Agent) KeyMismatches(m *sharding.Map) (nodes []sharding.NodeID) {
	for _, node := range m.Nodes {
		if _, other := a.otherKey.Load(node.Addr); other && !a.Alive(node.ID) {
			nodes = append(nodes, node.ID)
		}
	}
	return nodes
}

// logger is memberlist's logger. It also detects a wrong gossip key in incoming streams, which
// memberlist reports only in its log.
type logger struct {
	logging.Lines
	keyWarning *logging.Reminder // needs no lock: log.Logger writes one line at a time
	keyFile    string
	closed     *atomic.Bool // once it is set, lines are dropped
}

// wrongKeyMessage is what memberlist logs for a message encrypted with another key.
const wrongKeyMessage = "no installed keys could decrypt the message"

func (w *logger) Write(line []byte) (int, error) {
	if w.closed.Load() {
		return len(line), nil
	}
	if bytes.Contains(line, []byte(wrongKeyMessage)) && w.keyWarning.Due(wrongKeyMessage) {
		w.Logger.Warn("gossip key mismatch: nodes with different keys cannot see each other", "file", w.keyFile,
			"do", "copy the same file to all nodes")
	}
	return w.Lines.Write(line)
}

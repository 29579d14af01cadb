package gossip

import (
	"context"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/manykv/manykv/cluster/internal/event"
	"github.com/manykv/manykv/cluster/internal/history"
	"github.com/manykv/manykv/cluster/internal/logging"
	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/sharding"
	"github.com/manykv/manykv/transport"
)

// Config is what an Agent needs from its node.
type Config struct {
	Join      []string                                    // addresses of other nodes
	Discover  func(ctx context.Context) ([]string, error) // returns more of them; may be nil
	KeyFile   string
	Keys      [][]byte // read from KeyFile; the first one encrypts
	Peers     *peer.Nodes
	Transport *transport.Transport
	History   *history.Recorder
	Meter     history.Meter
	Fatal     func(error)
	Logger    *slog.Logger
	Events    event.Recorder
}

// Agent gossips for a node.
type Agent struct {
	cfg        Config
	net        *network // nil until Open
	settings   *memberlist.Config
	list       atomic.Pointer[memberlist.Memberlist] // nil until this node's own address is resolved
	unresolved atomic.Pointer[string]                // why the address has not been resolved yet; nil once it is
	ctx        context.Context
	stop       context.CancelCauseFunc
	all        sync.WaitGroup
	closed     atomic.Bool // set by Close; memberlist's timers may fire later, and are ignored

	moved   wait.Flag // the map may have new addresses
	changed wait.Flag // NodeMeta has changed
	joining sync.Map  // addresses that are being tried

	askers chan sharding.NodeID // nodes that have requested the load of single nodes

	otherKey sync.Map // addresses whose last answer to a join could not be decrypted

	renewing sync.Mutex // guards cfg.Keys

	mu      sync.Mutex // guards members
	members map[sharding.NodeID]member
}

const (
	// packetBytes is the largest packet that memberlist may build. It includes encryption and label, but not
	// memberlist's checksum (5 bytes) or the transport's header (17). Datagrams are never fragmented, so they
	// stay within QUIC's 1,200 bytes, which pass a tunnel with an MTU of 1,280.
	packetBytes = 1175
	// reclaimAfter is how soon a dead node may return under its name with another address, as pods
	// do.
	reclaimAfter = 5 * time.Second
	// searchTick is how often a node looks up its own name while it has no address.
	searchTick = time.Second
	// rejoinEvery is how often a node searches for lost members.
	rejoinEvery = 2 * time.Second
	// streamTimeout limits a gossip stream; a running peer answers at once.
	streamTimeout = 2 * time.Second
	// leaveTimeout limits the sending of the leave message.
	leaveTimeout = 500 * time.Millisecond
)

// New returns an agent that does not know any nodes yet.
func New() *Agent {
	a := &Agent{members: make(map[sharding.NodeID]member), askers: make(chan sharding.NodeID, maxAskers)}
	a.ctx, a.stop = context.WithCancelCause(context.Background())
	return a
}

// Open starts gossiping on the node's transport. If the node advertises a name that does not
// resolve yet, such as that of a new pod, gossip starts later.
func (a *Agent) Open(cfg Config) error {
	ring, err := memberlist.NewKeyring(cfg.Keys, cfg.Keys[0])
	if err != nil {
		return fmt.Errorf("gossip keys: %w", err)
	}
	a.cfg = cfg
	a.moved = cfg.Peers.Updates()
	a.changed = cfg.Peers.Updates()
	a.net = newNetwork(cfg.Transport, ring, cfg.Logger)
	a.settings = a.newSettings(a.net, ring, cfg.Transport.Self().Cluster)
	if err := a.begin(); err != nil {
		return err
	}
	a.all.Go(a.run)
	a.all.Go(a.reportLoad)
	a.all.Go(a.watchKeys)
	return nil
}

func (a *Agent) newSettings(net memberlist.Transport, ring *memberlist.Keyring, cluster string) *memberlist.Config {
	s := memberlist.DefaultLANConfig()
	s.Name = string(a.cfg.Peers.Self().Name)
	s.Transport = net
	s.Keyring = ring
	s.Label = cluster
	s.EnableCompression = false
	s.UDPBufferSize = packetBytes
	s.TCPTimeout = streamTimeout
	s.DeadNodeReclaimTime = reclaimAfter
	s.Delegate = delegate{a}
	s.Events = delegate{a}
	s.Conflict = delegate{a}
	s.Logger = log.New(&logger{logging.Lines{Logger: a.cfg.Logger}, logging.NewReminder(), a.cfg.KeyFile, &a.closed}, "", 0)
	return s
}

// begin starts memberlist if this node's own address resolves.
func (a *Agent) begin() error {
	addr := a.cfg.Peers.Self().Addr
	if err := a.net.locate(addr); err != nil {
		why := fmt.Sprintf("the advertised address %s does not resolve yet: %s", addr, transport.Shortly(err))
		if a.unresolved.Swap(&why) == nil {
			a.cfg.Logger.Warn("waiting for this node's own name", "because", why)
		}
		return nil
	}
	list, err := memberlist.Create(a.settings)
	if err != nil {
		return fmt.Errorf("gossip: %w", err)
	}
	a.list.Store(list)
	a.unresolved.Store(nil)
	return nil
}

// UnresolvedReason returns why the advertised address does not resolve, or "" if it does.
func (a *Agent) UnresolvedReason() string {
	if why := a.unresolved.Load(); why != nil {
		return *why
	}
	return ""
}

// Close announces that the node leaves, and stops gossiping.
func (a *Agent) Close() error {
	if a.net == nil {
		return nil
	}
	a.stop(errors.New("the node is stopping"))
	a.net.endDials()
	a.all.Wait()
	list := a.list.Load()
	if list == nil {
		return a.net.Shutdown()
	}
	if err := list.Leave(leaveTimeout); err != nil {
		a.cfg.Logger.Debug("gossip: the leave message was not sent", "error", err)
	}
	a.closed.Store(true)
	return list.Shutdown() // also shuts the transport down
}

// run resolves this node's own name until that succeeds, and then keeps searching for missing
// nodes.
func (a *Agent) run() {
	for a.list.Load() == nil {
		if !wait.For(a.ctx, searchTick) {
			return
		}
		if err := a.begin(); err != nil {
			a.cfg.Fatal(err)
			return
		}
	}
	list := a.list.Load()
	if a.cfg.Discover != nil {
		a.all.Go(func() { a.discover(list) })
	}
	a.all.Go(func() { a.announce(list) })
	a.all.Go(func() { a.requestHistory(list) })
	a.all.Go(func() { a.answerHistory(list) })
	a.rejoin(list)
}

// rejoin keeps searching for missing nodes.
func (a *Agent) rejoin(list *memberlist.Memberlist) {
	tick := time.NewTicker(rejoinEvery)
	defer tick.Stop()
	for {
		for _, addr := range a.missing(list) {
			a.join(list, addr)
		}
		select {
		case <-tick.C:
		case <-a.moved:
		case <-a.ctx.Done():
			return
		}
	}
}

// join joins the nodes at an address, unless it is already being tried. It does not block: an
// address that does not respond takes streamTimeout.
func (a *Agent) join(list *memberlist.Memberlist, addr string) {
	if _, tried := a.joining.LoadOrStore(addr, true); tried {
		return
	}
	a.all.Go(func() {
		defer a.joining.Delete(addr)
		var otherKey atomic.Bool
		wait.Each(slices.All(a.net.lookUp(addr, rejoinEvery)), func(_ int, at string) {
			if _, err := list.Join([]string{at}); err != nil {
				a.cfg.Logger.Debug("gossip: join", "error", err)
				otherKey.CompareAndSwap(false, strings.Contains(err.Error(), wrongKeyMessage))
			}
		})
		if otherKey.Load() {
			a.otherKey.Store(addr, true)
		} else {
			a.otherKey.Delete(addr)
		}
	})
}

// missing returns the addresses to join: the configured ones while no other node is known, and
// those of nodes in the map that are not alive.
func (a *Agent) missing(list *memberlist.Memberlist) []string {
	var addrs []string
	if list.NumMembers() < 2 {
		addrs = append(addrs, a.cfg.Join...)
	}
	if m := a.cfg.Peers.Map(); m != nil {
		for _, node := range m.Nodes {
			if node.ID != a.cfg.Peers.Self().Name && !a.Alive(node.ID) {
				addrs = append(addrs, node.Addr)
			}
		}
	}
	return addrs
}

// announce gossips changes of the map, one at a time: the last announcement has the newest
// epoch.
func (a *Agent) announce(list *memberlist.Memberlist) {
	for {
		select {
		case <-a.changed:
		case <-a.ctx.Done():
			return
		}
		if err := list.UpdateNode(leaveTimeout); err != nil {
			a.cfg.Logger.Debug("gossip: update", "error", err)
		}
		wait.For(a.ctx, announcePause(list.NumMembers()))
	}
}

// announcePause is the pause after an announcement. Every node announces every map, and each announcement
// reaches all nodes. In a large cluster that moves many shards, they would crowd out messages about failed nodes.
// With this pause, the whole cluster makes at most about ten a second.
func announcePause(nodes int) time.Duration {
	const small = 5 // all nodes of such a cluster may be in the meta group
	return time.Duration(max(0, nodes-small)) * 100 * time.Millisecond
}

// List returns the memberlist, for tests. It is nil until this node's own address is resolved.
func (a *Agent) List() *memberlist.Memberlist { return a.list.Load() }

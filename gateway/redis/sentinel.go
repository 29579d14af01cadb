package redis

import (
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/manykv/manykv/gateway/redis/values"
	"github.com/manykv/manykv/internal/resp"
	"github.com/manykv/manykv/internal/wait"
)

// Every node is a Sentinel that names itself as the master while it is healthy. Otherwise it names none, and clients
// ask the next Sentinel. It does not name another node: go-redis would keep asking this one, return when it is healthy
// again, and on the way close connections whose commands it then resends. The exceptions are in
// sentinel_clients.go and sentinel_yield.go.

const (
	// unreadyTime is how long a node stays healthy after it was last ready: longer than an election of the meta group.
	unreadyTime = 4 * time.Second
	// probesPerUnready is how often it checks its readiness in that time.
	probesPerUnready = 4
	// startProbe is how often it does so until it is ready for the first time.
	startProbe = 50 * time.Millisecond
	// firstReadyWait is how long a question waits for that. Libraries wait about 2 s for a Sentinel.
	firstReadyWait = time.Second
	// othersEvery is how often a node with Sentinel clients asks the other nodes whether they are healthy.
	othersEvery = 500 * time.Millisecond
	// othersWait is how long it waits for them, and clientWait how long if a client is waiting, too.
	othersWait = 2 * time.Second
	clientWait = 200 * time.Millisecond
)

// sentinel is what a server knows as a Sentinel.
type sentinel struct {
	yielding atomic.Pointer[yielding] // the state of the last yield; never nil while yielded is set

	used     atomic.Bool            // a client has used the server as a Sentinel
	yielded  atomic.Bool            // the node is slow or drained, and has left its clients to others
	started  atomic.Bool            // the node has been ready at least once
	unready  atomic.Bool            // it has not been ready for unreadyTime
	switched atomic.Pointer[string] // the address of the last node that has failed; nil: none has

	lettuce atomic.Bool // set once Lettuce has used the Sentinel (sentinel_clients.go)

	mu     sync.Mutex // guards others
	others []string   // addresses of the other healthy nodes
}

const switchMaster = "+switch-master"

// sentinelChannels are the channels of a Sentinel that libraries subscribe to. Only switchMaster has messages.
var sentinelChannels = []string{
	switchMaster, "switch-master", "+sdown", "-sdown", "+odown", "-odown", "+sentinel", "+slave", "+reboot",
	"+slave-reconf-done", "+replica-reconf-done", "+failover-end",
}

const errNoMaster = resp.Error("ERR No such master with that name")

// errAskAnother is the only reply after which Predis asks the next Sentinel.
const errAskAnother = resp.Error("IDONTKNOW this node is not healthy; ask another Sentinel")

var sentinelCommands = []command{
	{name: "role", arity: 1, run: returning(masterRole), summary: "Returns master: every node accepts writes."},
	{name: "sentinel", arity: -2, summary: "A container for the commands of a Sentinel.", parts: []command{
		{name: "sentinel|get-master-addr-by-name", arity: 3, alone: true, run: masterAddr, summary: "Returns this node's address if it is healthy."},
		{name: "sentinel|masters", arity: 2, alone: true, run: returning(masters), summary: "Describes this node if it is healthy."},
		{name: "sentinel|master", arity: 3, alone: true, run: aboutMaster((*conn).describeMaster), summary: "Describes this node if it is healthy."},
		{name: "sentinel|sentinels", arity: 3, alone: true, run: aboutMaster(otherSentinels), summary: "Describes the other healthy nodes."},
		{name: "sentinel|replicas", arity: 3, alone: true, run: aboutMaster(noReplicas), summary: "Returns no replicas: clients read from the master."},
		{name: "sentinel|slaves", arity: 3, alone: true, run: aboutMaster(noReplicas), summary: "Returns no replicas: clients read from the master."},
		{name: "sentinel|myid", arity: 2, run: returning(func(c *conn) any { return c.s.runID }), summary: "Returns the id of this process."},
	}},
}

func masterRole(*conn) any { return []any{"master", 0, []any{}} }

func noReplicas(*conn) any { return []any{} }

func masterAddr(c *conn, args [][]byte) error {
	name := string(args[2])
	if name != c.s.cfg.MasterName {
		c.out.NullArray()
		return nil
	}
	lettuce := c.isLettuce(args)
	if lettuce {
		c.s.sentinel.lettuce.Store(true)
	}
	if !c.isMaster(name) {
		if lettuce {
			return c.nameOther()
		}
		return errAskAnother
	}
	host, port := c.namedAddr()
	c.out.Value([]string{host, port})
	return nil
}

func masters(c *conn) any {
	c.listedMasters = true
	if !c.isMaster(c.s.cfg.MasterName) {
		return []any{}
	}
	return []any{c.describeMaster()}
}

// aboutMaster makes a subcommand whose argument is the name of the master.
func aboutMaster(value func(c *conn) any) func(c *conn, args [][]byte) error {
	return func(c *conn, args [][]byte) error {
		name := string(args[2])
		if name != c.s.cfg.MasterName {
			return errNoMaster
		}
		if !c.isMaster(name) {
			return errAskAnother
		}
		c.out.Value(value(c))
		return nil
	}
}

// isMaster reports whether this node gives the client a master with a name.
func (c *conn) isMaster(name string) bool {
	s := c.s
	if name != s.cfg.MasterName {
		return false
	}
	for began := time.Now(); !s.sentinel.started.Load() && time.Since(began) < firstReadyWait; {
		if s.stopping.Load() || !wait.For(s.ctx, startPoll) {
			break
		}
	}
	s.useSentinel()
	if s.Healthy() || c.getsMasterAnyway() {
		return true
	}
	c.holdBack()
	return false
}

// ownAddr returns the address at which the client reaches this node. With TLS, it prefers the name that the client
// has asked for, because the certificate has that one.
func (c *conn) ownAddr() (host, port string) {
	host, port, _ = net.SplitHostPort(cmp.Or(c.s.cfg.Advertise, c.raw.LocalAddr().String()))
	if secure, ok := c.net.(*tls.Conn); ok && c.s.cfg.Advertise == "" {
		host = cmp.Or(secure.ConnectionState().ServerName, host)
	}
	return host, port
}

// describeMaster returns the fields that libraries read. All values are strings, as in Redis.
func (c *conn) describeMaster() any {
	host, port := c.namedAddr()
	c.s.sentinel.mu.Lock()
	defer c.s.sentinel.mu.Unlock()
	return resp.Map{
		"name", c.s.cfg.MasterName, "ip", host, "port", port, "runid", c.s.runID, "flags", "master", "role-reported", "master",
		"config-epoch", "0", "num-slaves", "0", "num-other-sentinels", fmt.Sprint(len(c.s.sentinel.others)), "quorum", "1",
	}
}

func otherSentinels(c *conn) any {
	all := []any{}
	for _, addr := range c.s.findOthers(c.ctx) {
		if host, port, err := net.SplitHostPort(addr); err == nil {
			id := fmt.Sprintf("%.20x", sha256.Sum256([]byte(addr))) // as long as a run id
			all = append(all, resp.Map{"name", id, "ip", host, "port", port, "runid", id, "flags", "sentinel"})
		}
	}
	return all
}

// Healthy reports whether the server names itself as the master to all clients.
func (s *Server) Healthy() bool { return s.serves() && !s.sentinel.yielded.Load() }

// serves reports whether the node is ready for clients, even if it is slow or drained.
func (s *Server) serves() bool {
	return s.sentinel.started.Load() && !s.sentinel.unready.Load() && !s.stopping.Load()
}

// watchHealth checks the node's readiness in the background, so that a node that is cut off answers at once.
func (s *Server) watchHealth() {
	x := &s.sentinel
	if s.cfg.Ready == nil {
		x.started.Store(true)
		return
	}
	period := s.cfg.unreadyTime / probesPerUnready
	for lastReady := time.Now(); ; {
		ctx, cancel := context.WithTimeout(s.ctx, period)
		err := s.cfg.Ready(ctx)
		cancel()
		pause := startProbe
		switch {
		case err == nil:
			lastReady = time.Now()
			x.started.Store(true)
			x.unready.Store(false)
			pause = period
		case !x.started.Load() || x.unready.Load() || s.stopping.Load() || time.Since(lastReady) < s.cfg.unreadyTime:
		case x.used.Load(): // most libraries ask for the master only when they connect
			s.cfg.Logger.Warn("closing the connections of Redis clients, so that they ask another Sentinel", "because", err)
			s.sendClientsAway(&x.unready, unreadyHoldTime)
		default:
			x.unready.Store(true)
		}
		if !wait.For(s.ctx, pause) {
			return
		}
	}
}

// useSentinel starts watching the other nodes, unless an earlier client has.
func (s *Server) useSentinel() {
	if !s.sentinel.used.Swap(true) {
		s.running.Go(func() { s.findOthers(s.ctx) }) // a dead node must not delay the client
	}
}

// askOthers returns the addresses of the other healthy nodes.
func (s *Server) askOthers(ctx context.Context, limit time.Duration) []string {
	if s.cfg.Others == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	return slices.DeleteFunc(s.cfg.Others(ctx), func(addr string) bool { return addr == s.cfg.Advertise })
}

// findOthers is askOthers for a client that is waiting. It remembers the nodes, so that their failure is noticed.
func (s *Server) findOthers(ctx context.Context) []string {
	found := s.askOthers(ctx, clientWait)
	x := &s.sentinel
	x.mu.Lock()
	defer x.mu.Unlock()
	x.others = slices.Compact(slices.Sorted(slices.Values(slices.Concat(x.others, found))))
	return found
}

// watchOthers announces this node as the new master when another one fails. Jedis needs that: it does not ask again.
// It also makes a slow or drained node yield while another one can serve its clients.
func (s *Server) watchOthers() {
	x := &s.sentinel
	for range wait.Every(s.ctx, othersEvery) {
		excluded := s.cfg.Excluded != nil && s.cfg.Excluded()
		if !x.used.Load() && !excluded && !x.yielded.Load() {
			continue
		}
		found := s.askOthers(s.ctx, othersWait)
		if excluded {
			s.yield(found)
		} else {
			s.yield(nil)
		}
		if !x.used.Load() {
			continue
		}
		if !s.Healthy() {
			continue // announce the failures later
		}
		x.mu.Lock()
		failed := slices.DeleteFunc(x.others, func(addr string) bool { return slices.Contains(found, addr) })
		x.others = found
		x.mu.Unlock()
		if len(failed) == 0 {
			continue
		}
		x.switched.Store(&failed[0])
		for _, c := range s.connections() {
			c.wake()
		}
	}
}

// isSentinelChannel reports whether a channel, or one that matches a pattern, is a Sentinel's.
func isSentinelChannel(name []byte, kind int) bool {
	return slices.ContainsFunc(sentinelChannels, func(channel string) bool {
		return channel == string(name) || kind == byPattern && values.Matches(name, []byte(channel))
	})
}

// reportSwitch sends +switch-master if a node has failed and the client subscribes to it.
func (c *conn) reportSwitch() {
	failed := c.s.sentinel.switched.Load()
	if failed == c.switched {
		return
	}
	c.switched = failed
	oldHost, oldPort, _ := net.SplitHostPort(*failed) // libraries use only the new address
	host, port := c.ownAddr()
	text := strings.Join([]string{c.s.cfg.MasterName, oldHost, oldPort, host, port}, " ")
	out := resp.Writer{V3: c.out.V3}
	if _, ok := c.subs[byChannel][switchMaster]; ok {
		out.Message("message", switchMaster, text)
	}
	for pattern := range c.subs[byPattern] {
		if values.Matches([]byte(pattern), []byte(switchMaster)) {
			out.Message("pmessage", pattern, switchMaster, text)
		}
	}
	c.send(out.Buf)
}

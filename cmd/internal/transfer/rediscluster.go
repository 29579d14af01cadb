package transfer

// A Redis Cluster is imported primary by primary. SCAN misses a key that moves to a primary that was scanned before,
// and nothing reports that. So every primary describes itself before the first scan and after the last, and the
// import fails unless the descriptions are equal and give each slot one owner.

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/manykv/manykv/internal/resp"
)

// redisSlots is the number of slots in a Redis Cluster.
const redisSlots = 16384

// redisNode is a line of the reply to CLUSTER NODES.
type redisNode struct {
	id                 string
	ip, hostname, port string // ip and hostname may be empty
	myself, primary    bool
	epoch              string   // grows when the node gains slots, so it shows that a slot has left and returned
	slots              [][2]int // the first and last of each range
	moving             bool     // a slot is migrating from or to it; known only for myself
}

// parseRedisNodes reads the reply to CLUSTER NODES.
func parseRedisNodes(text string) (nodes []redisNode, err error) {
	for line := range strings.Lines(strings.TrimSpace(text)) {
		n, ok := parseRedisNode(strings.Fields(line))
		if !ok {
			return nil, fmt.Errorf("got %.120q, want the description of a node", line)
		}
		nodes = append(nodes, n)
	}
	return nodes, nil
}

// parseRedisNode reads: ID IP:PORT@BUS[,HOSTNAME[,...]] FLAGS PRIMARY PING PONG EPOCH LINK [SLOTS...].
func parseRedisNode(words []string) (n redisNode, ok bool) {
	const firstSlots = 8
	if len(words) < firstSlots {
		return n, false
	}
	addr, names, _ := strings.Cut(words[1], ",")
	addr, _, _ = strings.Cut(addr, "@")
	colon := strings.LastIndexByte(addr, ':') // IPv6 has no brackets here
	if colon < 0 {
		return n, false
	}
	flags := strings.Split(words[2], ",")
	n = redisNode{
		id: words[0], ip: addr[:colon], port: addr[colon+1:], epoch: words[6],
		myself: slices.Contains(flags, "myself"), primary: slices.Contains(flags, "master"),
	}
	n.hostname, _, _ = strings.Cut(names, ",")
	for _, word := range words[firstSlots:] {
		if strings.HasPrefix(word, "[") {
			n.moving = true
			continue
		}
		from, to, _ := strings.Cut(word, "-")
		first, err := strconv.Atoi(from)
		last, lastErr := strconv.Atoi(cmp.Or(to, from))
		if err != nil || lastErr != nil || first > last || last >= redisSlots {
			return n, false
		}
		n.slots = append(n.slots, [2]int{first, last})
	}
	return n, true
}

// routes returns the ways to reach a node, with the credentials of the server that has named it. The node's certificate
// may have its own name or, as in managed clusters, that server's.
func (n *redisNode) routes(named resp.Server) (routes []resp.Server) {
	namedHost, _, _ := net.SplitHostPort(named.Addr) // it has been dialled
	ip := cmp.Or(n.ip, namedHost)                    // a node without peers does not know its address
	own := cmp.Or(n.hostname, ip)
	for _, host := range slices.Compact([]string{own, ip}) {
		s := named
		s.Addr = net.JoinHostPort(host, n.port)
		if named.TLS == nil {
			routes = append(routes, s)
			continue
		}
		for _, name := range slices.Compact([]string{own, named.TLS.ServerName}) {
			s.TLS = named.TLS.Clone()
			s.TLS.ServerName = name
			routes = append(routes, s)
		}
	}
	return routes
}

// isCluster reports whether the server is a node of a Redis Cluster.
func (r redisConn) isCluster() (bool, error) {
	enabled, err := r.info("cluster", "cluster_enabled")
	if !errors.As(err, new(resp.Error)) {
		return enabled == "1", err
	}
	// A user who may only read lacks INFO. But only a cluster refuses keys in two slots.
	_, probeErr := r.Do("EXISTS", "a", "b")
	if probeErr == nil || isRefusal(probeErr, "CROSSSLOT", "CLUSTERDOWN") {
		return probeErr != nil, nil
	}
	return false, fmt.Errorf("INFO, which shows whether it is a Redis Cluster: %w", err)
}

// nodes returns the nodes of the cluster, as the server knows them.
func (r redisConn) nodes() ([]redisNode, error) {
	answer, err := r.Do("CLUSTER", "NODES")
	text, _ := answer.([]byte)
	var nodes []redisNode
	if err == nil {
		nodes, err = parseRedisNodes(string(text))
	}
	if err != nil {
		return nil, fmt.Errorf("CLUSTER NODES: %w", err)
	}
	return nodes, nil
}

// self returns what a node says about itself. What it says about the others may be out of date.
func (r redisConn) self() (redisNode, error) {
	nodes, err := r.nodes()
	for _, n := range nodes {
		if n.myself {
			return n, nil
		}
	}
	return redisNode{}, cmp.Or(err, errors.New("CLUSTER NODES lacks the node itself"))
}

// checkSlots returns an error unless every slot rests on exactly one primary.
func checkSlots(primaries []redisPrimary) error {
	var owners [redisSlots]int
	for _, p := range primaries {
		if p.node.moving {
			return fmt.Errorf("slots are moving from or to the primary %s: import when the resharding has ended", p.server.Addr)
		}
		for _, r := range p.node.slots {
			for slot := r[0]; slot <= r[1]; slot++ {
				owners[slot]++
			}
		}
	}
	for slot, n := range owners {
		if n != 1 {
			return fmt.Errorf("slot %d of the Redis Cluster has %d primaries, want one: check it with 'redis-cli --cluster check'", slot, n)
		}
	}
	return nil
}

// errSlotsMoved is the error for a cluster whose keys may have been missed.
var errSlotsMoved = errors.New("the primaries of the Redis Cluster or their slots have changed during the import, " +
	"so keys may be missing: start over when the cluster is stable")

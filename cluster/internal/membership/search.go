package membership

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/sharding"
	"github.com/manykv/manykv/transport"
)

const (
	// helloTimeout limits one hello and one DNS query; the next tick tries again.
	helloTimeout = time.Second
	// addrKept is how long an address is tried after a name last resolved to it: a name server may
	// return only some of many addresses at a time, or an outdated answer.
	addrKept = time.Minute
	// maxTried limits the addresses in a log line.
	maxTried = 20
)

// search finds other nodes. A name may resolve to several or all of them, including this one, and
// to more of them later. So the name is resolved each time, and each of its addresses is tried.
type search struct {
	n      *Member
	began  time.Time
	behind map[string][]netip.AddrPort // the addresses to which each name resolved last
	places map[string]*place           // by address, or by name if that does not resolve
	hellos map[string]Hello            // the answers since the last ask began, by address; zero if there was none
}

// place is an address to try.
type place struct {
	named time.Time // when the address was last configured, or a name last resolved to it
	found string    // the node that answered, or the error
	heard bool      // a node answered
}

// discoveredNode is a node that answered.
type discoveredNode struct {
	Hello
	at string // its address
}

func newSearch(n *Member) *search {
	return &search{n: n, began: time.Now(), places: make(map[string]*place)}
}

// ask says hello to every address behind addrs. It returns the nodes that answered, including this
// one, sorted by name. refused is the error of a peer that rejected this node's certificate, or
// whose certificate this node rejected: waiting does not fix that.
func (s *search) ask(ctx context.Context, addrs []string) (met []discoveredNode, refused error) {
	s.lookUp(ctx, addrs)
	s.hellos = make(map[string]Hello)
	var mu sync.Mutex // guards places, hellos and the variables below
	byName := make(map[sharding.NodeID]discoveredNode)
	refusals := make(map[string]error)
	wait.Each(maps.All(s.places), func(addr string, at *place) {
		if at.named.IsZero() {
			return
		}
		h, err := s.n.sayHello(ctx, addr)
		mu.Lock()
		defer mu.Unlock()
		at.heard = err == nil
		if err == nil {
			s.hellos[addr] = h
			byName[h.Node.ID] = discoveredNode{h, addr}
			at.found = string(h.Node.ID)
			return
		}
		s.hellos[addr] = Hello{}
		at.found = transport.Shortly(err)
		if errors.Is(err, transport.ErrIdentity) {
			refusals[addr] = err
		}
	})
	for _, id := range slices.Sorted(maps.Keys(byName)) {
		met = append(met, byName[id])
	}
	for _, addr := range slices.Sorted(maps.Keys(refusals)) {
		return met, refusals[addr] // the first in sorted order, so that a repeated error is logged only once
	}
	return met, nil
}

// lookUp resolves addrs, and drops addresses to which no name has resolved for addrKept.
func (s *search) lookUp(ctx context.Context, addrs []string) {
	ctx, cancel := context.WithTimeout(ctx, helloTimeout)
	defer cancel()
	s.behind = make(map[string][]netip.AddrPort)
	var mu sync.Mutex // guards places and behind
	wait.Each(slices.All(addrs), func(_ int, addr string) {
		behind, err := s.n.cfg.Network.Lookup(ctx, addr)
		mu.Lock()
		defer mu.Unlock()
		s.behind[addr] = behind
		delete(s.places, addr)
		if err != nil {
			s.places[addr] = &place{found: transport.Shortly(err)}
		}
		for _, one := range behind {
			at := s.places[one.String()]
			if at == nil {
				at = &place{}
				s.places[one.String()] = at
			}
			at.named = time.Now()
		}
	})
	maps.DeleteFunc(s.places, func(_ string, at *place) bool { return !at.named.IsZero() && time.Since(at.named) > addrKept })
}

// silent reports whether an address did not answer the last time.
func (s *search) silent() bool {
	for _, at := range s.places {
		if !at.heard {
			return true
		}
	}
	return false
}

// silentAmong returns one of the names or addresses that did not resolve, or behind which a host did not answer, or "".
// It ignores loopback addresses if another one has answered, since localhost has two.
func (s *search) silentAmong(addrs []string) string {
	heard := func(at netip.AddrPort) bool { return s.hellos[at.String()].Node.ID != "" }
	for _, addr := range addrs {
		behind, asked := s.behind[addr]
		missing := slices.ContainsFunc(behind, func(at netip.AddrPort) bool { return !heard(at) && !at.Addr().IsLoopback() })
		if asked && (missing || !slices.ContainsFunc(behind, heard)) {
			return addr
		}
	}
	return ""
}

// leadsTo reports whether a node of a cluster has answered behind one of the names or addresses.
func (s *search) leadsTo(addrs []string, cluster uint64) bool {
	for _, addr := range addrs {
		for _, at := range s.behind[addr] {
			if f := s.hellos[at.String()].Founded; f != nil && f.Cluster == cluster {
				return true
			}
		}
	}
	return false
}

// tried lists the addresses and their results, for log lines and errors.
func (s *search) tried() string {
	var tried []string
	for _, addr := range slices.Sorted(maps.Keys(s.places)) {
		if len(tried) == maxTried {
			tried = append(tried, fmt.Sprintf("and %d more", len(s.places)-maxTried))
			break
		}
		tried = append(tried, addr+": "+s.places[addr].found)
	}
	if len(tried) == 0 {
		return "no address"
	}
	return strings.Join(tried, "; ")
}

package cluster

import (
	"context"
	"net"

	"github.com/manykv/manykv/internal/simhost"
	"github.com/manykv/manykv/transport"
)

// withFaults puts the traffic to other nodes under the control of Config.Faults, if that is set.
func (n *Node) withFaults(cfg transport.Config) transport.Config {
	faults, self := n.cfg.Faults, n.cfg.Listen
	if faults == nil {
		return cfg
	}
	if host := faults.Host(); host.Simulated() {
		cfg.Simulated, cfg.Dial = host.Network, host.Network.Dial
		return cfg
	}
	cfg.Carrier = transport.CarrierTCP // QUIC would get around a partition
	cfg.Dial = func(ctx context.Context, _, addr string) (net.Conn, error) { return faults.Dial(ctx, self, addr) }
	cfg.DropsPacket = func(addr string) bool { return faults.Separates(self, addr) }
	return cfg
}

// simulatedDisk returns nil, except in a simulation.
func (n *Node) simulatedDisk() simhost.Disk { return n.cfg.Faults.Host().Disk }

// shareClock lets Config.Faults advance the time of the shards that this node leads.
func (n *Node) shareClock() {
	if faults := n.cfg.Faults; faults != nil {
		n.closers = append(n.closers, withoutError(faults.ShareClock(n.cfg.Listen, n.replicas)))
	}
}

// probed returns a part of the node or its configuration, after a simulation has seen and perhaps changed it.
func probed[T any](n *Node, part T) T {
	if probe := n.cfg.Faults.Host().Probe; probe != nil {
		probe(&part)
	}
	return part
}

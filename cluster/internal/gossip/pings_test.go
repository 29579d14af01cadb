package gossip

import (
	"io"
	"log/slog"
	"net"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/transport"
)

// isolatedNetwork is a real network whose packets reach nobody. It can still join, through a simulated host.
type isolatedNetwork struct {
	*network
	host *simHost
}

func (n isolatedNetwork) FinalAdvertiseAddr(ip string, port int) (net.IP, int, error) {
	return n.host.FinalAdvertiseAddr(ip, port)
}

func (n isolatedNetwork) DialAddressTimeout(a memberlist.Address, timeout time.Duration) (net.Conn, error) {
	return n.host.DialTimeout(a.Addr, timeout)
}

func isProbing() bool {
	synctest.Wait()
	stacks := make([]byte, 1<<20)
	return strings.Contains(string(stacks[:runtime.Stack(stacks, true)]), "(*Memberlist).probeNode")
}

func TestShutdownEndsAProbe(t *testing.T) {
	// The first probe is a plain ping. Later ones also say that their target is suspected.
	for _, after := range []time.Duration{1500 * time.Millisecond, 3500 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			keys, err := memberlist.NewKeyring(nil, make([]byte, 32))
			testkit.Must(t, err)
			create := func(name string, via memberlist.Transport) *memberlist.Memberlist {
				s := memberlist.DefaultLANConfig()
				s.Name = name
				s.Transport = via
				s.Keyring = keys
				s.Label = "cluster"
				s.EnableCompression = false
				s.DisableTcpPings = true
				s.LogOutput = io.Discard
				list, err := memberlist.Create(s)
				testkit.Must(t, err)
				return list
			}
			var hosts simNet
			own := create("n1", isolatedNetwork{newNetwork(new(transport.Transport), keys, slog.New(slog.DiscardHandler)), hosts.host(0)})
			other := create("n2", hosts.host(1))
			_, err = own.Join([]string{other.LocalNode().Address()})
			testkit.Must(t, err)
			testkit.Must(t, other.Shutdown())
			time.Sleep(after)
			if !isProbing() {
				t.Errorf("no probe is in progress after %v", after)
			}
			testkit.Must(t, own.Shutdown())
			if isProbing() {
				t.Errorf("a probe has outlived a shutdown after %v", after)
			}
			time.Sleep(time.Minute) // lets it end
		})
	}
}

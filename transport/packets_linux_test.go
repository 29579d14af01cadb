package transport

import (
	"testing"

	"golang.org/x/sys/unix"

	"github.com/manykv/manykv/internal/testkit"
)

func TestRoundTripIsKnownOnceConnected(t *testing.T) {
	t.Parallel()
	for _, c := range []Carrier{CarrierTCP, CarrierQUIC} {
		w := newCluster(t, "a")
		w.carrier = c
		n1 := w.node("n1")
		w.node("n2")
		if got := n1.RoundTripTo("n2"); got != 0 {
			t.Errorf("%s: %v without a connection, want 0", c, got)
		}
		_, err := n1.Call(testContext(t), "n2", anyMethod, nil)
		testkit.Must(t, err)
		if got := n1.RoundTripTo("n2"); got <= 0 || got > testWait {
			t.Errorf("%s: got %v, want a round trip", c, got)
		}
	}
}

// connectByTCP returns two connected nodes, and a function that calls f with each socket over which the first one sends.
func connectByTCP(t *testing.T) (sender, receiver *Transport, eachSocket func(f func(fd int))) {
	w := newSteadyCluster(t, "a")
	w.carrier = CarrierTCP
	sender, receiver = w.node("n1"), w.node("n2")
	_, err := sender.Call(testContext(t), "n2", anyMethod, nil)
	testkit.Must(t, err)
	sender.mu.Lock()
	l := sender.links[linkKey{node: "n2"}]
	sender.mu.Unlock()
	session := l.up().session.(*tcpSession)
	return sender, receiver, func(f func(fd int)) {
		for _, s := range session.allStreams() {
			withSocket(s.raw.Conn, f)
		}
	}
}

// callWithMuchData sends more than the sockets can buffer. The function that it returns waits for the answer.
func callWithMuchData(t *testing.T, sender *Transport) (await func()) {
	done := make(chan error, 1)
	go func() {
		_, err := sender.Call(testContext(t), "n2", anyMethod, make([]byte, 32<<20))
		done <- err
	}()
	return func() { testkit.Must(t, receive(t, "the answer", done)) }
}

func TestASlowReceiverIsNoBacklog(t *testing.T) {
	t.Parallel()
	sender, receiver, eachSocket := connectByTCP(t)
	receiver.gate.mu.Lock() // it reads only the first frame
	await := callWithMuchData(t, sender)
	defer await()
	defer receiver.gate.mu.Unlock()
	testkit.Await(t, "data waits for the receiver, and is no backlog", func() (waits bool) {
		eachSocket(func(fd int) {
			info, err := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO)
			waits = waits || err == nil && info.Notsent_bytes > 0
		})
		return waits && sender.Backlogs() == 0
	})
}

func TestASlowNetworkIsABacklog(t *testing.T) {
	t.Parallel()
	sender, _, eachSocket := connectByTCP(t)
	pace := func(bytesPerSecond int) {
		eachSocket(func(fd int) {
			testkit.Must(t, unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_MAX_PACING_RATE, bytesPerSecond))
		})
	}
	if got := sender.Backlogs(); got != 0 {
		t.Errorf("got %d backlogs while idle", got)
	}
	pace(1 << 20)
	await := callWithMuchData(t, sender)
	defer await()
	defer pace(-1) // unlimited
	testkit.Await(t, "a backlog", func() bool { return sender.Backlogs() == 1 })
}

//go:build linux

package pods

import (
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/manykv/manykv/internal/testkit"
)

const (
	machineTick = 5 * time.Millisecond // between two measurements
	// machineSlow is the longest that a measurement takes while the machine is responsive. A call needs several such steps
	// in sequence.
	machineSlow = 50 * time.Millisecond
)

// machine records when the test machine itself stalls. It repeatedly measures how long it takes to wake a thread, sync a
// file and echo a packet, all without manykv. Nodes are not blamed for that time.
type machine struct {
	mu     sync.Mutex // guards the fields below
	stalls []stall
	began  time.Time // start of the current measurement
}

type stall struct{ began, ended time.Time }

// watchMachine measures stalls on the nodes' disk and network until the test ends.
func watchMachine(k *kubernetes) *machine {
	k.t.Helper()
	file, err := os.Create(filepath.Join(k.dir, "machine"))
	testkit.Must(k.t, err)
	var there net.Listener
	testkit.Must(k.t, k.net.Do(echo, func() (err error) {
		there, err = net.Listen("tcp4", net.JoinHostPort(k.net.Addr(echo).String(), "7"))
		return err
	}))
	here, err := net.Dial("tcp4", there.Addr().String())
	testkit.Must(k.t, err)
	back, err := there.Accept()
	testkit.Must(k.t, err)
	m := new(machine)
	var all sync.WaitGroup
	all.Go(func() { _, _ = io.Copy(back, back) })
	all.Go(func() { m.watch(file, here) })
	k.t.Cleanup(func() {
		for _, c := range []io.Closer{here, back, there, file} {
			testkit.Must(k.t, c.Close())
		}
		all.Wait()
	})
	return m
}

// watch measures until the connection is closed.
func (m *machine) watch(file *os.File, echo net.Conn) {
	b := make([]byte, 100)
	for {
		began := time.Now()
		m.mu.Lock()
		m.began = began
		m.mu.Unlock()
		time.Sleep(machineTick)
		_, err := file.WriteAt(b, 0)
		if err == nil {
			err = file.Sync()
		}
		if err == nil {
			_, err = echo.Write(b)
		}
		if err == nil {
			_, err = io.ReadFull(echo, b)
		}
		if err != nil {
			return
		}
		if ended := time.Now(); ended.Sub(began) > machineSlow {
			m.mu.Lock()
			m.stalls = append(m.stalls, stall{began, ended})
			m.mu.Unlock()
		}
	}
}

// stalled returns how long the machine was stalled between two points in time.
func (m *machine) stalled(from, to time.Time) (sum time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	all := m.stalls
	if now := time.Now(); now.Sub(m.began) > machineSlow {
		all = append(slices.Clip(all), stall{m.began, now})
	}
	for _, p := range all {
		if p.began.Before(from) {
			p.began = from
		}
		if p.ended.After(to) {
			p.ended = to
		}
		sum += max(0, p.ended.Sub(p.began))
	}
	return sum
}

func (m *machine) String() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	var sum, longest time.Duration
	for _, s := range m.stalls {
		sum += s.ended.Sub(s.began)
		longest = max(longest, s.ended.Sub(s.began))
	}
	return fmt.Sprintf("the machine stalled %d times, for %.1f s in total and %.2f s at most", len(m.stalls), sum.Seconds(), longest.Seconds())
}

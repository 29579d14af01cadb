package backup

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"filippo.io/age"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/jepsen/sim"
	"github.com/manykv/manykv/kv"
)

// The simulation runs the real backup process in virtual time, between a simulated cluster and a
// simulated target. Each episode injects a few faults at once (simfaults_test.go), and then lets
// the process recover. Snapshots of the target are checked for two properties (simcheck_test.go):
//
//   - Each moment is offered, unless it has expired or a fault excuses its loss.
//   - Offered moments restore correctly, into a real node. The sample has the ends of all periods,
//     where mistakes are most likely, and random moments between them.
//
// The seed fixes the faults. Goroutines that wake at the same instant may still run in any order.

func TestSimBackup(t *testing.T) {
	testkit.Slow(t)
	const episodes = 8
	node := startCluster(t)
	sim.Run(t, 3, []uint64{1799076044, 1799087013}, func(t *testing.T, seed *sim.Seed) {
		simulate(t, node, seed.N, func(s *simulation) {
			if seed.N%8 == 7 { // it is slow
				s.encrypt()
			}
			s.keepFor = simPick(s, simRetentions...)
			s.begin()
			for range episodes {
				s.episode()
			}
		})
	})
}

// recoveryTime is enough to notice a loss, to end the longest pause, and to write two bases.
const recoveryTime = 75 * time.Second

// simulation is one run. Only the test's goroutine uses it, except for note.
type simulation struct {
	t       *testing.T
	rand    *rand.Rand
	cluster *simCluster
	target  *simTarget
	key     *age.X25519Identity // the archive's key, or nil
	keepFor time.Duration       // the retention period for the next process
	stop    func(kill bool)     // the function that stops the backup process

	retentions map[*simStorage]time.Duration // the retention period of each running process

	owedFrom  Moment // the earliest moment that cannot have expired
	excused   []Gap  // the moments that faults may have cost; open gaps end with the episode
	damaged   bool   // whether a file may have been lost or replaced
	snapshots []simSnapshot

	mu  sync.Mutex // guards log
	log []string
}

// simulate runs a scenario under constant writes, and then restores its snapshots into a node.
func simulate(t *testing.T, node *client.Client, seed uint64, scenario func(*simulation)) {
	s := &simulation{rand: rand.New(rand.NewPCG(seed, 0)), stop: func(bool) {}}
	s.retentions = make(map[*simStorage]time.Duration)
	s.target = &simTarget{rand: rand.New(rand.NewPCG(seed, 2)), files: make(map[string][]byte)}
	t.Cleanup(func() {
		if t.Failed() {
			t.Log("\n" + s.said())
		}
	})
	synctest.Test(t, func(t *testing.T) {
		s.t, s.cluster = t, newSimCluster(seed)
		go func() {
			for wait.For(t.Context(), 230*time.Millisecond) {
				s.cluster.write()
			}
		}()
		defer func() { s.stop(true) }()
		scenario(s)
	})
	s.t = t
	s.checkRestores(node)
}

func simPick[T any](s *simulation, choices ...T) T { return choices[s.rand.IntN(len(choices))] }

func (s *simulation) note(format string, args ...any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.log = append(s.log, fmt.Sprintf("%-24s ", s.cluster.now())+fmt.Sprintf(format, args...))
}

func (s *simulation) said() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return strings.Join(s.log, "\n")
}

func (s *simulation) encrypt() {
	key, err := age.GenerateX25519Identity()
	testkit.Must(s.t, err)
	s.key = key
}

// begin starts the backup process, and waits for its first full backup.
func (s *simulation) begin() {
	s.start()
	time.Sleep(30 * time.Second)
	s.owedFrom = s.cluster.now() - 10_000
}

// start starts the backup process, after stopping the previous one.
func (s *simulation) start() {
	s.stop(false)
	s.stop = s.supervise("first")
}

// simExits are the errors with which a process may exit.
var simExits = []error{ErrTwoFollowers, errSimTarget, kv.ErrUnavailable, syscall.ENOSPC, fs.ErrNotExist}

// supervise runs a backup process, and restarts it as a service manager would.
func (s *simulation) supervise(name string) (stop func(kill bool)) {
	connection := &simStorage{target: s.target}
	to := &Place{storage: connection, text: "sim/"}
	if s.key != nil {
		to.recipients = []age.Recipient{s.key.Recipient()}
	}
	cfg := Config{Note: func(text string) { s.note("  %s: %s", name, text) }}
	o := FollowOptions{KeepFor: s.keepFor, minReplayBytes: 30 * segmentCost, maxDelay: 2 * time.Minute, wall: s.cluster.wall}
	ctx, cancel := context.WithCancel(s.t.Context())
	s.retentions[connection] = s.keepFor
	var running sync.WaitGroup
	running.Go(func() {
		for ctx.Err() == nil {
			err := cfg.follow(ctx, s.cluster, to, o)
			s.note("  %s exits: %v", name, err)
			if ctx.Err() == nil && !slices.ContainsFunc(simExits, func(e error) bool { return errors.Is(err, e) }) {
				s.t.Errorf("the backup process has exited with %v", err)
			}
			wait.For(ctx, 2*time.Second)
		}
	})
	return func(kill bool) {
		connection.killed.Store(kill)
		cancel()
		running.Wait()
		s.expire()
		delete(s.retentions, connection)
	}
}

// expire releases the moments that a retention period no longer covers.
func (s *simulation) expire() {
	for _, keepFor := range s.retentions {
		if keepFor > 0 {
			s.owedFrom = max(s.owedFrom, s.cluster.now()-Moment(keepFor.Milliseconds())+1)
		}
	}
}

// episode injects up to four overlapping faults, and ends them in another order.
func (s *simulation) episode() {
	began := s.archivedUntil()
	var heals []func()
	var effects simEffect
	for _, i := range s.rand.Perm(len(simFaults))[:1+s.rand.IntN(4)] {
		f := simFaults[i]
		s.note("FAULT: %s", f.name)
		effects |= f.effect
		heal := f.inject(s)
		if heal != nil {
			heals = append(heals, func() {
				s.note("END: %s", f.name)
				heal()
			})
		}
		s.pause()
	}
	if effects&losesChanges != 0 || effects&needsPolls != 0 && effects&delaysPolls != 0 {
		s.excused = append(s.excused, Gap{From: began})
	}
	s.check(began)
	for _, i := range s.rand.Perm(len(heals)) {
		heals[i]()
		s.pause()
	}
	s.settle()
}

func (s *simulation) pause() {
	time.Sleep(simDuration(s.rand, 0, simPick(s, time.Second, 10*time.Second, 10*time.Second, 80*time.Second)))
}

// settle lets the backup process recover, and checks that it has.
func (s *simulation) settle() {
	time.Sleep(recoveryTime)
	promised := s.cluster.now() - 10_000
	for i := range s.excused {
		if s.excused[i].isOpen() {
			s.excused[i].To = promised
		}
	}
	periods := s.check(promised)
	var reported Moment
	s.cluster.locked(func() { reported = s.cluster.reported })
	if reported < promised || !hasMoment(periods, reported) {
		s.t.Fatalf("the process reports %s as restorable, want a moment of %v from %s on", reported, periods, promised)
	}
}

package oldbackup

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

func (p *program) follow(node sharding.NodeID) {
	testkit.Must(p.t, p.send(node, wire.BackupRequest{Op: wire.BackupKeep}))
}

func TestOnlyAContinuousBackupDelaysASwitch(t *testing.T) {
	for name, test := range map[string]struct {
		run  func(p *program)
		want time.Duration
	}{
		"no backup":            {func(*program) {}, 0},
		"a single backup":      {func(p *program) { p.scan(1, 2) }, 0},
		"a node is down":       {func(p *program) { p.nodes["n1"] = nil }, 0},
		"a continuous backup":  {func(p *program) { p.follow("n3") }, 1500 * time.Millisecond},
		"through another node": {func(p *program) { p.follow("n1") }, 1500 * time.Millisecond},
		"a restarting backup": {func(p *program) {
			p.follow("n1")
			p.disconnect()
			time.Sleep(2 * time.Minute)
		}, 1500 * time.Millisecond},
		"a former backup": {func(p *program) {
			p.follow("n1")
			time.Sleep(followerMemory)
		}, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			p := newCluster(t).start("backup")
			test.run(p)
			began := time.Now()
			if err := p.nodes["n3"].DelaySwitch(t.Context()); err != nil || time.Since(began) != test.want {
				t.Errorf("%s: got %v after %v, want a delay of %v", name, err, time.Since(began), test.want)
			}
		})
	}
}

func TestADeadlineDoesNotShortenTheDelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newCluster(t).start("backup")
		p.follow("n3")
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := p.nodes["n3"].DelaySwitch(ctx); !errors.Is(err, kv.ErrBusy) {
			t.Errorf("got %v, want %v", err, kv.ErrBusy)
		}
	})
}

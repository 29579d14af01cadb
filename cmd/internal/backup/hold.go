package backup

import (
	"context"
	"crypto/rand"
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/manykv/manykv/internal/wait"
)

// A hold is an empty file, restore-NUMBER-ID.hold, which keeps retention away from the files from
// NUMBER on. A restore replaces its hold regularly with one of another ID. So the backup process
// recognizes the hold of a killed restore by having seen it for too long, and no clocks are
// compared.

const (
	holdPrefix  = "restore-"
	holdRenewal = 2 * time.Minute
	// holdLifetime outlasts the longest outage of S3 that a restore survives.
	holdLifetime = 15 * time.Minute
	// holdTimeout bounds how long writing or removing a hold delays a restore.
	holdTimeout = 20 * time.Second
)

var holdPattern = regexp.MustCompile(`^` + holdPrefix + `(\d{12})-[0-9a-z]{8}\.hold$`)

// planner is a function that plans a restore.
type planner func(context.Context) (*plan, error)

// planAndHold makes a plan, and protects its files until release is called. Planning takes time
// too, so all files are held meanwhile.
func (c Config) planAndHold(ctx context.Context, a *Archive, planned planner) (_ *plan, release func(), _ error) {
	all, _ := a.place.writeHold(ctx, 0) // hold warns if the target takes no writes
	defer a.place.removeHold(ctx, all)
	p, err := planned(ctx)
	if err != nil {
		return nil, nil, err
	}
	return p, c.hold(ctx, a, p), nil
}

// hold protects the files of a plan until release is called. A restore must work with read-only
// access, so a failure is only a warning.
func (c Config) hold(ctx context.Context, a *Archive, p *plan) (release func()) {
	first := p.bases[0].Segment
	name, err := a.place.writeHold(ctx, first)
	if err != nil && ctx.Err() == nil && a.taken.newest.Chain.keptFrom() > 1 {
		c.withDefaults().Note(fmt.Sprintf("cannot mark the files as in use, so --keep-for may delete them if this restore "+
			"takes longer than that period or %.0f hours: %v", maxDeletionDelay.Hours(), err))
	}
	ctx, stop := context.WithCancel(ctx)
	var renewing sync.WaitGroup
	renewing.Go(func() {
		for wait.For(ctx, holdRenewal) {
			if next, err := a.place.writeHold(ctx, first); err == nil {
				a.place.removeHold(ctx, name)
				name = next
			}
		}
		a.place.removeHold(ctx, name)
	})
	return func() {
		stop()
		renewing.Wait()
	}
}

func (p *Place) writeHold(ctx context.Context, first uint64) (name string, err error) {
	ctx, cancel := context.WithTimeout(ctx, holdTimeout)
	defer cancel()
	name = fmt.Sprintf("%s%012d-%s.hold", holdPrefix, first, strings.ToLower(rand.Text()[:8]))
	file, err := p.storage.create(ctx, name)
	if err != nil {
		return "", err
	}
	if err := file.Commit(ctx); err != nil {
		file.Abort()
		return "", err
	}
	return name, nil
}

// removeHold removes a hold unless its name is empty, even if ctx has ended.
func (p *Place) removeHold(ctx context.Context, name string) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), holdTimeout)
	defer cancel()
	if name != "" {
		_ = p.storage.remove(ctx, name) // a hold that is left expires
	}
}

// firstHeld returns the lowest number that a restore holds, or math.MaxUint64. It removes abandoned
// holds.
func (u *auditor) firstHeld(ctx context.Context) (uint64, error) {
	names, err := u.to.storage.list(ctx, holdPrefix)
	if err != nil {
		return 0, err
	}
	first, holds := uint64(math.MaxUint64), make(map[string]time.Time)
	for _, name := range names {
		match := holdPattern.FindStringSubmatch(name)
		if match == nil {
			continue
		}
		seen, known := u.holds[name]
		if !known {
			seen = time.Now()
		}
		holds[name] = seen
		if time.Since(seen) > holdLifetime {
			u.to.removeHold(ctx, name)
			continue
		}
		number, _ := strconv.ParseUint(match[1], 10, 64) // the pattern allows only digits
		first = min(first, number)
	}
	u.holds = holds
	return first, nil
}

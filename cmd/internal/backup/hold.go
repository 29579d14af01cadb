package backup

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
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
//
// The hold of a single backup is restore-BACKUP-TIME-ID.hold. Prune runs too briefly to watch it, so
// it relies on the time at which the hold was written, with a wide margin for wrong clocks.

const (
	holdPrefix  = "restore-"
	holdRenewal = 2 * time.Minute
	// holdLifetime outlasts the longest outage of S3 that a restore survives.
	holdLifetime = 15 * time.Minute
	// singleHoldLifetime exceeds the error of a clock that is set to the wrong time zone.
	singleHoldLifetime = 24 * time.Hour
	// holdTimeout bounds how long writing or removing a hold delays a restore.
	holdTimeout = 20 * time.Second
)

var (
	holdPattern       = regexp.MustCompile(`^` + holdPrefix + `(\d{12})-[0-9a-z]{8}\.hold$`)
	singleHoldPattern = regexp.MustCompile(`^` + holdPrefix + `(.+\.backup)-(\d{1,12})-[0-9a-z]{8}\.hold$`)
)

// holdName returns a new name for the hold of a single backup, or of an archive from a file on.
func holdName(file string) string {
	id := strings.ToLower(rand.Text()[:8])
	if namePattern.MatchString(file) {
		return fmt.Sprintf("%s%s-%d-%s.hold", holdPrefix, file, time.Now().Unix(), id)
	}
	number, _ := parseArchiveName(file)
	return fmt.Sprintf("%s%012d-%s.hold", holdPrefix, number, id)
}

// planner is a function that plans a restore.
type planner func(context.Context) (*plan, error)

// planAndHold makes a plan, and protects its files until release is called. Planning takes time
// too, so all files are held meanwhile.
func (c Config) planAndHold(ctx context.Context, a *Archive, planned planner) (_ *plan, release func(), _ error) {
	all, _ := a.place.writeHold(ctx, segmentName(0)) // a failure is reported for the next hold
	defer a.place.removeHold(ctx, all)
	p, err := planned(ctx)
	if err != nil {
		return nil, nil, err
	}
	release, err = a.place.hold(ctx, p.bases[0].Name)
	if err != nil && ctx.Err() == nil && a.taken.newest.Chain.keptFrom() > 1 {
		c.withDefaults().Note(fmt.Sprintf("cannot mark the files as in use, so --keep-for may delete them if this restore "+
			"takes longer than that period or %.0f hours: %v", maxDeletionDelay.Hours(), err))
	}
	return p, release, nil
}

// Hold keeps --keep and --keep-for from deleting a file until release is called.
func (c Config) Hold(ctx context.Context, file *Place) (release func()) {
	if !namePattern.MatchString(file.name) && !archivePattern.MatchString(file.name) {
		return func() {} // neither deletes other files
	}
	release, err := file.hold(ctx, file.name)
	if err != nil && ctx.Err() == nil && !errors.Is(err, fs.ErrNotExist) {
		c.withDefaults().Note(fmt.Sprintf("cannot mark %s as in use, so retention may delete it during this restore: %v",
			file.text, err))
	}
	return release
}

// hold writes and renews the hold of a file. A restore must work with read-only access, so the error
// is only worth a warning, and release must be called in any case.
func (p *Place) hold(ctx context.Context, file string) (release func(), _ error) {
	name, err := p.writeHold(ctx, file)
	ctx, stop := context.WithCancel(ctx)
	var renewing sync.WaitGroup
	renewing.Go(func() {
		for wait.For(ctx, holdRenewal) {
			if next, err := p.writeHold(ctx, file); err == nil {
				p.removeHold(ctx, name)
				name = next
			}
		}
		p.removeHold(ctx, name)
	})
	return func() {
		stop()
		renewing.Wait()
	}, err
}

func (p *Place) writeHold(ctx context.Context, held string) (name string, err error) {
	ctx, cancel := context.WithTimeout(ctx, holdTimeout)
	defer cancel()
	name = holdName(held)
	if err := p.writeEmpty(ctx, name); err != nil {
		return "", err
	}
	return name, nil
}

func (p *Place) writeEmpty(ctx context.Context, name string) error {
	file, err := p.storage.create(ctx, name)
	if err != nil {
		return err
	}
	if err := file.Commit(ctx); err != nil {
		file.Abort()
		return err
	}
	return nil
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

// isHeld reports whether a restore holds a single backup. It removes abandoned holds.
func (p *Place) isHeld(ctx context.Context, backup string) (held bool, _ error) {
	names, err := p.storage.list(ctx, holdPrefix)
	for _, name := range names {
		match := singleHoldPattern.FindStringSubmatch(name)
		if match == nil {
			continue
		}
		written, _ := strconv.ParseInt(match[2], 10, 64) // the pattern allows only digits
		if time.Since(time.Unix(written, 0)).Abs() > singleHoldLifetime {
			p.removeHold(ctx, name)
		} else if match[1] == backup {
			held = true
		}
	}
	return held, err
}

package backup

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"sort"
	"strings"

	"github.com/manykv/manykv/cmd/internal/backup/s3"
)

// Archive is the files of a continuous backup, as they were when it was opened. chain.go describes
// them. It must not be used concurrently.
type Archive struct {
	place    *Place
	names    []string // the names of all files, sorted, and so by number
	bases    []string // the names of the bases, sorted
	segments []uint64 // the numbers of the segments, sorted

	outlines   map[uint64]*outline // the segments that have been read, by number
	probed     map[string]bool     // the bases whose manifests have been looked for
	suspected  []string            // the files in the newest segment's Chain.Suspects
	verified   map[string]error    // the result for each base that has been read whole
	unreadable map[string]error    // the ErrDamaged of each file that could not be read
	taken      *inventory          // the inventory, or nil if it has to be taken
}

// Archive lists the archive in a directory. It returns ErrNone if there is none.
func (p *Place) Archive(ctx context.Context) (*Archive, error) {
	if !p.IsDir() {
		return nil, fmt.Errorf("%w made with --follow: %s is not a directory", ErrNone, p.text)
	}
	a, err := p.listArchive(ctx)
	if err == nil && len(a.segments) == 0 {
		return nil, fmt.Errorf("%w made with --follow in %s", ErrNone, p.text)
	}
	return a, err
}

func (p *Place) listArchive(ctx context.Context) (*Archive, error) {
	names, err := p.storage.list(ctx, archivePrefix)
	if err != nil {
		return nil, err
	}
	slices.Sort(names)
	a := &Archive{place: p, outlines: map[uint64]*outline{}, probed: map[string]bool{}, unreadable: map[string]error{}}
	a.verified = make(map[string]error)
	for _, name := range slices.Compact(names) {
		switch number, isSegment := parseArchiveName(name); {
		case number == 0:
			continue
		case isSegment:
			a.segments = append(a.segments, number)
		case !strings.HasSuffix(name, markerSuffix):
			a.bases = append(a.bases, name)
		}
		a.names = append(a.names, name)
	}
	return a, nil
}

func (a *Archive) lists(name string) bool {
	_, found := slices.BinarySearch(a.names, name)
	return found
}

func (a *Archive) lastSegment() uint64 { return a.segments[len(a.segments)-1] }

// peek returns the unencrypted part of a segment's manifest.
func (a *Archive) peek(ctx context.Context, number uint64) (*Manifest, error) {
	m, err := a.place.peek(ctx, segmentName(number))
	if err != nil {
		return nil, a.ifMissing(segmentName(number), err)
	}
	return m, a.checkNumber(m, number)
}

func (a *Archive) checkNumber(m *Manifest, number uint64) error {
	if m.Chain == nil || m.Chain.Number != number || !m.Chain.hasValidBases() {
		return damaged("%s has the content of another file", a.place.path(segmentName(number)))
	}
	return nil
}

// ifMissing turns the error for a file that does not exist, is no backup, or is in cold storage
// into ErrDamaged.
func (a *Archive) ifMissing(name string, err error) error {
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, ErrNone) {
		return damaged("%s is missing", a.place.path(name))
	}
	refused, isRefusal := errors.AsType[*s3.Error](err)
	if errors.Is(err, errNoBackup) || isRefusal && refused.Code == "InvalidObjectState" {
		return damaged("%w", err)
	}
	return err
}

// search returns the intact segments before and at the first one from first to last that reaches a
// moment; either may be nil. It skips damaged segments, which matter only to the moments that need
// them.
func (a *Archive) search(ctx context.Context, first, last uint64, until Moment) (before, at *Manifest, err error) {
	sort.Search(int(last+1-first), func(i int) bool {
		for number := first + uint64(i); number <= last && err == nil; number++ {
			m, failure := a.peek(ctx, number)
			switch {
			case errors.Is(failure, ErrDamaged):
			case failure != nil:
				err = failure
			case m.Chain.Until >= until:
				at = m
				return true
			default:
				before = m
				return false
			}
		}
		return true
	})
	return before, at, err
}

func (a *Archive) openSegment(ctx context.Context, number uint64) (*Reader, error) {
	r, err := a.place.open(ctx, segmentName(number))
	if err != nil {
		return nil, a.ifMissing(segmentName(number), err)
	}
	if err := a.checkNumber(&r.Manifest, number); err != nil {
		r.Close()
		return nil, err
	}
	return r, nil
}

func (a *Archive) openBase(ctx context.Context, b Base, cluster string) (*Reader, error) {
	r, err := a.place.open(ctx, b.Name)
	if err != nil {
		return nil, a.ifMissing(b.Name, err)
	}
	m := &r.Manifest
	if _, bytes := m.Pairs(); m.Cluster != cluster || m.Chain != nil || bytes != b.Bytes || !slices.Equal(m.Slots, b.Slots) {
		r.Close()
		return nil, damaged("%s has the content of another file", a.place.path(b.Name))
	}
	return r, nil
}

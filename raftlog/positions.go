package raftlog

import (
	"fmt"
	"slices"
	"sort"
)

// position is where an entry is in the journal.
type position struct {
	record uint64
	offset uint32
	size   uint32 // size of the entry's frame
}

// position returns the position of f, which is at an offset of record seq.
func (f *frame) position(seq uint64, offset int) position {
	return position{record: seq, offset: uint32(offset), size: uint32(len(f.bytes))}
}

// indexRun has the positions of consecutive indexes: at[i] is that of first+i. It is never empty.
type indexRun struct {
	first uint64
	at    []position
}

func (s *indexRun) last() uint64 { return s.first + uint64(len(s.at)) - 1 }

// positions locates the entries of one replica. A log has one run, or none if it is empty.
// There can be more only during the replay of a journal whose first records were deleted, because
// carried entries come after newer ones. doc.go explains why the replay still ends with one.
type positions struct {
	runs  []indexRun // ascending; they do not overlap
	bytes int64      // total size of the frames in runs
}

func (p *positions) bounds() (first, last uint64) {
	n := len(p.runs)
	if n == 0 {
		return 0, 0
	}
	return p.runs[0].first, p.runs[n-1].last()
}

// find returns the position of index, or nil if there is none.
func (p *positions) find(index uint64) *position {
	i := p.after(index) - 1
	if i < 0 || index > p.runs[i].last() {
		return nil
	}
	return &p.runs[i].at[index-p.runs[i].first]
}

// after returns the number of the first run that starts above index.
func (p *positions) after(index uint64) int {
	return sort.Search(len(p.runs), func(i int) bool { return p.runs[i].first > index })
}

// apply applies the frame of an entry, a carried entry, a cut or a trim, both for new frames and in
// a replay. If whole is true, no earlier frame is missing, so a frame that does not fit is an
// error.
func (p *positions) apply(kind byte, index uint64, where position, whole bool) error {
	switch kind {
	case kindCut:
		p.cut(index)
		return nil
	case kindTrim:
		p.trim(index)
		return nil
	case kindCarry, kindLost:
		return p.carry(index, where, whole)
	}
	first, last := p.bounds()
	if whole && last != 0 && (index < first || index > last+1) {
		return fmt.Errorf("got an entry at index %d, want %d (the first index) to %d", index, first, last+1)
	}
	p.cut(index)
	p.insert(len(p.runs), index, where)
	return nil
}

// carry records the new position of the entry at index.
func (p *positions) carry(index uint64, where position, whole bool) error {
	if at := p.find(index); at != nil {
		p.bytes += int64(where.size) - int64(at.size)
		*at = where
		return nil
	}
	if first, last := p.bounds(); whole {
		return fmt.Errorf("got a carried entry at index %d, want %d to %d", index, first, last)
	}
	p.insert(p.after(index), index, where)
	return nil
}

// insert adds a new index before run i, or to the end of the previous run if it continues
// that one.
func (p *positions) insert(i int, index uint64, where position) {
	p.bytes += int64(where.size)
	if i > 0 && p.runs[i-1].last()+1 == index {
		p.runs[i-1].at = append(p.runs[i-1].at, where)
		return
	}
	p.runs = slices.Insert(p.runs, i, indexRun{first: index, at: []position{where}})
}

// cut drops everything at or above index.
func (p *positions) cut(index uint64) {
	for n := len(p.runs); n > 0; n-- {
		s := &p.runs[n-1]
		if index > s.last() {
			return
		}
		if index > s.first {
			p.forget(s.at[index-s.first:])
			s.at = s.at[:index-s.first]
			return
		}
		p.forget(s.at)
		p.runs = slices.Delete(p.runs, n-1, n) // clears the slot
	}
}

// trim drops everything below index.
func (p *positions) trim(index uint64) {
	for len(p.runs) > 0 {
		s := &p.runs[0]
		if index <= s.first {
			return
		}
		if index <= s.last() {
			p.forget(s.at[:index-s.first])
			// Clone it, because a slice of the old array would retain all of it.
			*s = indexRun{first: index, at: slices.Clone(s.at[index-s.first:])}
			return
		}
		p.forget(s.at)
		p.runs = slices.Delete(p.runs, 0, 1)
	}
}

func (p *positions) forget(at []position) {
	for _, where := range at {
		p.bytes -= int64(where.size)
	}
}

// join merges the runs after a journal was read to its end. A gap between them is an error,
// because every entry must have been seen.
func (p *positions) join() error {
	if len(p.runs) < 2 {
		return nil
	}
	whole := indexRun{first: p.runs[0].first}
	for _, s := range p.runs {
		if want := whole.first + uint64(len(whole.at)); s.first != want {
			return fmt.Errorf("got the entry at index %d after the one at %d, want %d", s.first, want-1, want)
		}
		whole.at = append(whole.at, s.at...)
	}
	p.runs = []indexRun{whole}
	return nil
}

// firstWithin implements Shard.FirstWithin.
func (p *positions) firstWithin(end uint64, bytes int64) uint64 {
	first, last := p.bounds()
	if last == 0 {
		return 0
	}
	index := max(first, min(end, last+1))
	for ; index > first; index-- {
		bytes -= int64(p.find(index - 1).size)
		if bytes < 0 {
			break
		}
	}
	return index
}

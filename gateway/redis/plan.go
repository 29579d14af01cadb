package redis

import "github.com/manykv/manykv/sharding"

// The planner divides the commands at hand into as few steps as their order allows. Steps run one after the other. A
// step first answers its reads, in order. Then it combines the other commands of each tag into one write, and makes
// these writes concurrently. All keys of a one-slot bucket have the same tag, so one step is enough there.
//
// Running each command alone would cost a round of replication for each. Running them all at once would break programs
// that rely on their order, such as those that write and then unlock.

// task is what the planner knows about a command or a transaction.
type task struct {
	keys   []string // at least one
	writes bool
	tag    string              // the tag that all its keys share, unless it is solo
	solo   bool                // it cannot be combined with others
	partOf *dividedTransaction // the parts of a transaction need not wait for each other; nil for other tasks

	// The planner sets these.
	step     int
	combined bool // the read is executed with the writes of its step
}

// planInOrder assigns each task to a step in which it takes effect after all earlier ones. It returns the number of steps.
func planInOrder(tasks []*task) (steps int) {
	step := 0
	var write *task // the last write of the step
	for _, t := range tasks {
		if write != nil && !t.joins(write) {
			step, write = step+1, nil
		}
		t.step, t.combined = step, !t.writes && write != nil
		if t.writes {
			write = t
		}
	}
	return step + 1
}

// joins reports whether a task may share the step of the write before it.
func (t *task) joins(write *task) bool {
	if t.partOf != nil || write.partOf != nil {
		return t.partOf == write.partOf
	}
	return !t.solo && !write.solo && t.tag == write.tag
}

// planByTag is planInOrder for Config.TagOrder. It keeps the order among the tasks of each tag, and among all reads.
func planByTag(bucket uint64, tasks []*task) (steps int) {
	p := tagPlanner{bucket: bucket, tags: make(map[string]tagUse, len(tasks))}
	for _, t := range tasks {
		if t.writes {
			p.addWrite(t)
		} else {
			p.addRead(t)
		}
		steps = max(steps, t.step+1)
	}
	return steps
}

// tagPlanner has what the tasks so far mean for later ones.
type tagPlanner struct {
	bucket   uint64
	tags     map[string]tagUse
	written  bool
	lastRead *task // nil before the first
}

// tagUse is the last use of a tag.
type tagUse struct {
	step          int
	written, solo bool // in that step
}

func (p *tagPlanner) addRead(t *task) {
	step, combined := p.earliest(t)
	t.step = step
	switch last := p.lastRead; {
	case last == nil:
	case last.combined && (t.solo || t.tag != last.tag): // a combined read is repeated if its write meets a conflict
		t.step = max(t.step, last.step+1)
	default:
		t.step = max(t.step, last.step)
	}
	if !combined && p.written {
		t.step = max(t.step, 1) // costs at most one step, and reads data after SET NX has taken its lock
	}
	t.combined = combined && t.step == step
	p.lastRead = t
	p.use(t, t.combined)
}

func (p *tagPlanner) addWrite(t *task) {
	t.step, _ = p.earliest(t)
	p.written = true
	p.use(t, true)
}

// earliest returns the first step that the order of a task's tags allows, and whether the task would be combined
// with a write in that step.
func (p *tagPlanner) earliest(t *task) (step int, combined bool) {
	if !t.solo {
		if u := p.tags[t.tag]; !u.written || !u.solo {
			return u.step, u.written
		}
	}
	for _, key := range t.keys {
		u := p.tags[sharding.TagOf(p.bucket, key)]
		if u.written {
			u.step++
		}
		step = max(step, u.step)
	}
	return step, false
}

func (p *tagPlanner) use(t *task, written bool) {
	u := tagUse{step: t.step, written: written, solo: t.solo}
	if !t.solo {
		p.tags[t.tag] = u
		return
	}
	for _, key := range t.keys {
		p.tags[sharding.TagOf(p.bucket, key)] = u
	}
}

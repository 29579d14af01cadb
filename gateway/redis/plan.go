package redis

import "github.com/manykv/manykv/sharding"

// The planner divides the commands at hand into as few steps as the rules of order allow (decision 0043):
//
//  1. Commands on one key, or on one tag, take effect in order.
//  2. Reads take effect in order.
//  3. A delete takes effect after all earlier commands. In a bulk deletion, only the last one waits for the other
//     deletes.
//  4. With full order, every command takes effect after all earlier ones.
//
// A script that reaches the planner is a write, and also a delete once it has been seen to delete (script_order.go).
//
// Steps run one after the other. A step first answers its reads, in order. Then it combines the other commands of
// each tag into one write, and makes these writes concurrently.

// maxOrderedDeletes is the longest series of deletes that wait for each other. Each takes a round of replication, so
// clients that delete thousands of keys in a pipeline would time out.
const maxOrderedDeletes = 256

// effect says how a task changes keys. A task without any only reads.
type effect uint8

const (
	writes effect = 1 << iota
	deletes
)

// task is what the planner knows about a command or a transaction.
type task struct {
	keys    []string // at least one
	effect  effect
	tag     string // the tag that all its keys share, unless it is solo
	solo    bool   // it cannot be combined with others
	undoes  bool   // it creates the key that the previous task deletes, so nobody sees that key missing
	divided int    // not 0 and equal for the tasks of one DEL with several keys, which need not wait for each other

	// The planner sets these.
	step     int
	combined bool // the read follows a write of its tag, and is executed with it
}

// effectAt returns the effect of the i-th task that other clients can see.
func effectAt(tasks []*task, i int) effect {
	if i+1 < len(tasks) && tasks[i+1].undoes {
		return writes
	}
	return tasks[i].effect
}

// continues reports whether the i-th task belongs to the same DEL as the previous one.
func continues(tasks []*task, i int) bool {
	return i > 0 && tasks[i].divided != 0 && tasks[i].divided == tasks[i-1].divided
}

func countDeletes(tasks []*task) (n int) {
	for i := range tasks {
		if effectAt(tasks, i)&deletes != 0 && !continues(tasks, i) {
			n++
		}
	}
	return n
}

// plan assigns each task to a step, and returns the number of steps. bulkDeletion says that the tasks are all or part
// of a pipeline with more than maxOrderedDeletes; it does not apply with fullOrder.
func plan(bucket uint64, tasks []*task, fullOrder, bulkDeletion bool) (steps int) {
	p := planner{bucket: bucket, fullOrder: fullOrder, tags: make(map[string]tagUse, len(tasks))}
	left := countDeletes(tasks)
	for i, t := range tasks {
		does := effectAt(tasks, i)
		if !continues(tasks, i) {
			p.deletedBefore = p.deleted
			if does&deletes != 0 {
				left--
			}
		}
		if does&deletes != 0 && bulkDeletion {
			does = deletes // a transaction that also writes would make the next one wait
		}
		if does == 0 {
			p.addRead(t)
		} else {
			p.addWrite(t, does, !bulkDeletion || left == 0)
		}
		steps = max(steps, t.step+1)
	}
	return steps
}

// planner has what the tasks so far mean for later ones.
type planner struct {
	bucket    uint64
	fullOrder bool
	tags      map[string]tagUse
	lastRead  int // the step of the last read

	// A combined read is repeated if its write meets a conflict, so it may be the last thing that happens in a step.
	written, deleted, combinedReads frontier
	deletedBefore                   frontier // deleted, without the tasks of the current command
}

// tagUse is the last use of a tag.
type tagUse struct {
	step          int
	written, solo bool // in that step
}

func (p *planner) addRead(t *task) {
	step, combined := p.earliest(t)
	t.step = max(step, p.lastRead, p.combinedReads.after(t))
	switch {
	case p.fullOrder:
		t.step = max(t.step, p.written.after(t), p.deleted.after(t))
	case !combined && (p.written.used || p.deleted.used):
		t.step = max(t.step, 1) // costs at most one step, and reads data after SET NX has taken its lock
	}
	t.combined = combined && t.step == step
	if t.combined {
		p.combinedReads.add(t)
	}
	p.lastRead = t.step
	p.use(t, t.combined)
}

func (p *planner) addWrite(t *task, does effect, afterDeletes bool) {
	t.step, _ = p.earliest(t)
	if p.fullOrder || does&deletes != 0 {
		t.step = max(t.step, p.lastRead, p.combinedReads.after(t), p.written.after(t))
		if afterDeletes {
			t.step = max(t.step, p.deletedBefore.after(t))
		}
	}
	if does&writes != 0 {
		p.written.add(t)
	}
	if does&deletes != 0 {
		p.deleted.add(t)
	}
	p.use(t, true)
}

// earliest returns the first step that the order of a task's tags allows, and whether the task would be combined
// with a write in that step.
func (p *planner) earliest(t *task) (step int, combined bool) {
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

func (p *planner) use(t *task, written bool) {
	u := tagUse{step: t.step, written: written, solo: t.solo}
	if !t.solo {
		p.tags[t.tag] = u
		return
	}
	for _, key := range t.keys {
		p.tags[sharding.TagOf(p.bucket, key)] = u
	}
}

// frontier is the last step that has tasks of some kind.
type frontier struct {
	used    bool
	step    int
	tag     string
	several bool // the step has such tasks that are not combined with each other
}

func (f *frontier) add(t *task) {
	switch {
	case !f.used || t.step > f.step:
		*f = frontier{used: true, step: t.step, tag: t.tag, several: t.solo}
	case t.step == f.step:
		f.several = f.several || t.solo || t.tag != f.tag
	}
}

// after returns the first step in which a task takes effect after all tasks of this kind.
func (f *frontier) after(t *task) int {
	if f.used && (f.several || t.solo || t.tag != f.tag) {
		return f.step + 1
	}
	return f.step
}

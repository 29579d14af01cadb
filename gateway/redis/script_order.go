package redis

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/manykv/manykv/gateway/redis/lua"
	"github.com/manykv/manykv/gateway/redis/values"
	"github.com/manykv/manykv/internal/resp"
	"github.com/manykv/manykv/kv"
)

// Scripts in a pipeline share the read and the commit of their step, like other commands, if they use only the keys that
// they name. That is a guess, which is checked before the commit. If a script could not complete, its unit is discarded
// and planned again, and the script runs alone. In a spread bucket, scripts share steps only with Config.TagOrder.

const (
	// sharedScriptTime limits all scripts of a step together, because only one that runs alone notices a disconnect.
	sharedScriptTime = time.Second
	// A client waits long for ordered scripts if at least slowScripts in a row take slowScriptTime together.
	slowScripts    = 32
	slowScriptTime = 250 * time.Millisecond
)

// joinStep tells an operation's scripts which step they share.
func (o *operation) joinStep(s *step) {
	for i := 0; o.scripted && i < len(o.calls); i++ {
		if r := o.calls[i].script; r != nil {
			r.step = s
		}
	}
}

// runScript runs an operation with scripts alone. All earlier operations are done. Their replies don't wait for it, nor does its
// reply wait for later ones.
func (p *pipeline) runScript(o *operation) {
	c, began := p.c, time.Now()
	p.reply()
	switch {
	case !p.proceed():
		o.finish(errStopping)
		return
	case c.broken != nil:
		return
	case c.unknownTags != nil:
		o.finish(errAfterUnknown)
		return
	}
	w := &scriptView{c: c, bucket: p.bucket, oneTag: (p.byTag() || o.partOf != nil) && len(o.keys) > 0 && sameTag(p.bucket, o.keys)}
	w.declared, _ = distinct(o.keys)
	err := w.atomically(o)
	if w.stray != nil && err != nil && !errors.Is(err, kv.ErrUnknown) {
		err = cmp.Or(p.checkHandle(w.stray[0]), err)
	}
	o.finish(err)
	c.noteUnknown(o.err, p.bucket, slices.AppendSeq(w.declared, maps.Keys(w.pairs)))
	c.drain()
	p.reply()
	w.release(0)
	p.proceed()
	p.noteOrdered(time.Since(began))
}

// noteOrdered counts a script that has run alone, and helps a client that waits long for many of them.
func (p *pipeline) noteOrdered(took time.Duration) {
	c := p.c
	p.orderedScripts++
	p.orderedTime += took
	if p.orderedScripts < slowScripts || p.orderedTime < slowScriptTime {
		return
	}
	if c.in.MoreFollows() { // the client may not read any reply, and time out, until it has sent everything
		c.gather(c.in.MaxBytes, c.in.MoreFollows)
	}
}

// act runs the script in its step, on the pairs of the keys that it names. If it does not complete, it leaves them in
// any state: see needsNewPlan.
func (r *scriptRun) act(keys []string, pairs []*values.Pair, out *resp.Writer) {
	w := &scriptView{c: r.c, fixed: true, now: time.Now(), view: &values.View{MaxBytes: r.c.s.maxKept()}, pairs: make(map[string]*values.Pair, len(keys))}
	for i, p := range pairs {
		w.pairs[keys[i]] = p
		if p.View == nil {
			continue
		}
		p.Item() // reads it now, because a script must not occupy an interpreter while it waits
		if p.View.Err != nil {
			return
		}
	}
	ctx, cancel := context.WithDeadline(r.c.ctx, r.step.scriptsUntil)
	defer cancel()
	defer w.release(0)
	if reply := r.once(ctx, w); out.Keep(int(w.view.Bytes) + len(reply)) {
		out.Buf = append(out.Buf, reply...)
	}
}

// needsNewPlan reports whether a script of a unit could not complete, so that the unit must not be committed. It tells
// the planner.
func (u *unit) needsNewPlan() (needs bool) {
	for _, o := range u.ops {
		for i := 0; o.scripted && i < len(o.calls); i++ {
			if r := o.calls[i].script; r != nil && r.ended != nil {
				// Other scripts may have used the time.
				o.solo = o.solo || !errors.Is(r.ended, context.DeadlineExceeded) && !errors.Is(r.ended, lua.ErrBusy)
				needs = true
			}
		}
	}
	return needs
}

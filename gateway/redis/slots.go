package redis

import (
	"fmt"
	"slices"
	"strings"

	"github.com/manykv/manykv/coordinator/names"
	"github.com/manykv/manykv/gateway/redis/values"
	"github.com/manykv/manykv/internal/resp"
	"github.com/manykv/manykv/sharding"
)

// Only keys of one slot can change together. A new database has a single slot, so nothing here concerns it. In a spread
// bucket, whatever cannot be atomic is refused, unless the operator has chosen Config.Batches.

func isOneSlot(bucket uint64) bool { return bucket&sharding.OneSlot != 0 }

// sameTag reports whether keys share a slot because of their text, rather than by chance.
func sameTag(bucket uint64, keys []string) bool {
	if isOneSlot(bucket) {
		return true
	}
	tag := sharding.TagOf(bucket, keys[0])
	return !slices.ContainsFunc(keys[1:], func(key string) bool { return sharding.TagOf(bucket, key) != tag })
}

// sameSlot reports whether keys can be changed together.
func sameSlot(bucket uint64, keys []string) bool {
	if isOneSlot(bucket) || len(keys) == 1 {
		return true
	}
	slot := slotOf(bucket, keys[0])
	return !slices.ContainsFunc(keys[1:], func(key string) bool { return slotOf(bucket, key) != slot })
}

func slotOf(bucket uint64, key string) uint16 {
	return sharding.SlotOf(sharding.HashString(bucket, key))
}

// checkSlots refuses a write across slots, unless it may run as a batch.
func (p *pipeline) checkSlots(o *operation) error {
	switch {
	case !o.spans || !o.writes:
		return nil
	case o.role == plainCommand && o.scripted: // it may use only some of its keys
		return nil
	case o.role == plainCommand && p.c.s.cfg.Batches && o.batchable(p.bucket):
		return nil
	default:
		if err := p.checkHandle(o.keys[0]); err != nil {
			return err
		}
		return p.refuseSlots(o)
	}
}

// checkHandle returns the refusal of an outdated handle. The database may have been moved into one slot, which a command
// that is refused here would never find out.
func (p *pipeline) checkHandle(key string) error {
	ctx, cancel := p.c.context()
	defer cancel()
	if _, err := p.c.s.cfg.Store.State.Versions(ctx, p.bucket, []string{key}); names.Refused(err) {
		return err
	}
	return nil
}

// batchable reports whether an operation can be divided by tag.
func (o *operation) batchable(bucket uint64) bool {
	return o.watched == nil && !slices.ContainsFunc(o.calls, func(c call) bool {
		if c.script != nil {
			return len(c.keys) == 0 || !sameTag(bucket, c.keys)
		}
		return len(c.keys) > 1 && c.cmd.writes && c.blind.Kind == values.ReadsFirst && !c.cmd.unpaired(c.args) && !sameTag(bucket, c.keys)
	})
}

// refuseSlots returns the error for an operation whose keys are in several slots. The refusal is counted and logged,
// because libraries often hide the error. The log has no keys, which may be secrets.
func (p *pipeline) refuseSlots(o *operation) error {
	s, subject := p.c.s, "EXECABORT the transaction"
	if o.role == plainCommand {
		subject = "ERR '" + o.calls[0].cmd.name + "'"
	}
	err := p.c.errSlots(subject, p.bucket, o.batchable(p.bucket))
	total := s.counts.refusedTransactions.Add(1)
	if s.cfg.CountRefusal != nil {
		s.cfg.CountRefusal()
	}
	s.refusals.Do(func() {
		var commands []string
		for i := range o.calls {
			if !slices.Contains(commands, o.calls[i].cmd.name) {
				commands = append(commands, o.calls[i].cmd.name)
			}
		}
		s.cfg.Logger.Warn("refused Redis commands whose keys are in several slots", "client", p.c.raw.RemoteAddr().String(),
			"commands", strings.Join(commands, " "), "total", total, "told", err.Error())
	})
	return err
}

// errSlots says why something cannot be atomic, and names the ways out. batchable means that Config.Batches is one.
func (c *conn) errSlots(subject string, bucket uint64, batchable bool) resp.Error {
	var alternative string
	switch {
	case batchable:
		alternative = `, or accept batch semantics with the setting redis_multi = "batch"`
	case bucket&sharding.HashTags != 0:
		alternative = ", or put the same {tag} in each key"
	}
	return resp.Error(fmt.Sprintf("%s cannot be atomic, because its keys are in several slots of a spread database; nothing was changed. "+
		"Copy the database into one slot with 'manykv bucket set %s --one-slot'%s", subject, c.s.cfg.Databases[c.db], alternative))
}

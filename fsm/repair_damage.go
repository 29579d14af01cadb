package fsm

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/sharding"
)

// A corrupt table stops only the machines that may read it. Package replica decides how they are
// repaired (repairplan.go there).
//
// Pebble reports the table before the read returns, and the store records its range of keys as a
// damaged region (repair_regions.go). A shard is damaged if a region has its own rows, its keyspace or its
// indexes. Shards that share a keyspace are damaged together, whatever their slots: a seek opens the
// next table of each level, even if that has only a neighbour's pairs.
//
// A damaged machine applies and reads nothing, and stays so until it is revived (repair_recheck.go) or
// dropped. It can still be opened, if necessary as an empty one, because its replica has to vote.
//
// Nothing is removed from a region until all of its shards have been dropped. So the rows remain
// for a recovery, and a program that lacks the list of regions finds the same corrupt table again,
// never a gap. Then the region is excised, which deletes its tables unread (repair_purge.go). Meanwhile
// Pebble must neither spin on the table nor make writes wait for it (package compaction).

// ErrDamaged means that a shard's state cannot be trusted. It says nothing about the outcome of an
// entry, which the other replicas apply.
var ErrDamaged = errors.New("the replica's state is damaged")

// ErrStateLost is the damage of a shard whose state is missing, or too old for its log to continue it.
var ErrStateLost = fmt.Errorf("%w: the store lost its state", ErrDamaged)

// Require stops the machine with ErrStateLost unless it has applied an entry.
func (m *machine) Require(index uint64) {
	if err := checkApplied(m.Position().Index, index); err != nil && m.Damage() == nil {
		m.required.Store(index)
		_ = m.stop(err) // Damage returns it
	}
}

// Required returns the entry for which Require has stopped the machine, or 0.
func (m *machine) Required() uint64 {
	if !errors.Is(m.Damage(), ErrStateLost) {
		return 0
	}
	return m.required.Load()
}

func checkApplied(applied, index uint64) error {
	if applied < index {
		return fmt.Errorf("%w: it has applied entry %d, want at least %d", ErrStateLost, applied, index)
	}
	return nil
}

// IsDamage reports whether a call has failed because of damaged data. The store remains usable.
func IsDamage(err error) bool {
	return err != nil && (errors.Is(err, ErrDamaged) || pebble.IsCorruptionError(err))
}

// DescribeDamage returns the text of an error for users. Pebble's own text for a corrupt table has
// a placeholder instead of the table's name.
func DescribeDamage(err error) string {
	if info := pebble.ExtractDataCorruptionInfo(err); info != nil {
		return fmt.Sprintf("table %s is corrupt: %v", filepath.Base(info.Path), info.Details)
	}
	return err.Error()
}

// unlessRepairable is unlessDamage, except in a read-only store, which has no other way to report damage.
func (e *engine) unlessRepairable(err error) error {
	if e.cfg.ReadOnly {
		return err
	}
	return unlessDamage(err)
}

// damageError takes only the text of a cause, so that callers cannot mistake it for a refusal.
func damageError(cause string) error { return fmt.Errorf("%w: %s", ErrDamaged, cause) }

// Damage returns why the machine has stopped, as ErrDamaged, or nil if it has not.
func (m *machine) Damage() error {
	if err := m.damage.Load(); err != nil {
		return *err
	}
	known := m.store.regions.current.Load()
	if known == nil {
		return nil
	}
	if err := known.damage(m.shard, m.currentKeyspace()); err != nil {
		return m.stop(err)
	}
	return nil
}

// currentKeyspace returns the keyspace with the machine's pairs, or its shard if it has no area.
func (m *machine) currentKeyspace() sharding.Shard {
	if m.area == nil || m.area() == nil {
		return m.shard
	}
	return m.area().Keyspace
}

// stop makes the machine damaged, and returns the first cause.
func (m *machine) stop(cause error) error {
	if !errors.Is(cause, ErrDamaged) {
		cause = damageError(DescribeDamage(cause))
	}
	if m.damage.CompareAndSwap(nil, &cause) {
		m.wakeAll()
	} else if first := m.damage.Load(); first != nil {
		return *first
	}
	return cause
}

// loadOrStop loads a machine. If it is too damaged for that, it appears empty.
func (e *engine) loadOrStop(st state) error {
	_ = st.Damage() // the machine must stay damaged even if its region is purged while it loads
	err := st.load()
	if err == nil || e.cfg.ReadOnly || st.Damage() == nil && !IsDamage(err) {
		return err
	}
	_ = st.stop(err) // Damage returns it
	st.loadEmpty()
	return nil
}

// Damage returns ErrDamaged with the cause if a shard is damaged. Its machine need not be open.
func (rp *repairer) Damage(shard sharding.Shard) error {
	if st := rp.registry.machineOf(shard); st != nil {
		return st.Damage()
	}
	if rp.acquire() != nil {
		return nil
	}
	defer rp.release()
	return rp.regions.storedDamage(shard)
}

// storedDamage is Damage by the regions alone. The caller holds the gate.
func (rs *regionSet) storedDamage(shard sharding.Shard) error {
	if !rs.any() {
		return nil
	}
	keyspace := rs.storedKeyspace(shard) // first, because it may find damage
	return rs.load().damage(shard, keyspace)
}

// storedKeyspace returns the keyspace that a shard's rows name, or the shard if they are in a damaged region.
func (e *engine) storedKeyspace(shard sharding.Shard) sharding.Shard {
	if a, err := readArea(e.db, shard, &layout.Record{}); err == nil {
		return a.Keyspace
	}
	return shard
}

// HasDamage reports whether the store has damaged regions.
func (rp *repairer) HasDamage() bool { return rp.regions.any() }

// DamagedWith returns the shards that must all be dropped before a damaged one can be rebuilt,
// including itself.
func (rp *repairer) DamagedWith(shard sharding.Shard) ([]sharding.Shard, error) {
	if err := rp.acquire(); err != nil {
		return nil, err
	}
	defer rp.release()
	owners, err := rp.owners()
	if err != nil {
		return nil, err
	}
	known, group := rp.regions.load(), []sharding.Shard{shard}
	for i := 0; i < len(group); i++ {
		for _, r := range known.regions {
			if shards := r.shardsAmong(owners); slices.Contains(shards, group[i]) {
				group = append(group, without(shards, slices.Concat(group, known.dropped))...)
			}
		}
	}
	slices.Sort(group)
	return group, nil
}

// without returns the shards that are not among others.
func without(shards, others []sharding.Shard) []sharding.Shard {
	return slices.DeleteFunc(slices.Clone(shards), func(s sharding.Shard) bool { return slices.Contains(others, s) })
}

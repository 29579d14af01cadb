package check

import (
	"cmp"
	"fmt"
	"maps"
	"runtime"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/manykv/manykv/internal/wait"
)

const (
	// keyTime limits the time for checking one key. A key with 300 operations
	// takes milliseconds; one that takes seconds has too many unknown writes.
	keyTime = 20 * time.Second
	// checkTime limits the whole check, so that it ends for a broken run, too.
	checkTime = time.Minute
	// operationTime is added to checkTime for each operation. Checking one takes about a tenth of that.
	operationTime = time.Millisecond
)

// Verdict is what the checker found.
type Verdict struct {
	Keys       int
	Operations int
	Broken     []string // keys whose operations no order explains
	Undecided  []string // keys the checker had no time for
	Took       time.Duration
}

// Err returns why the history is not known to be linearizable; nil if it is.
func (v *Verdict) Err() error {
	if len(v.Broken) == 0 && len(v.Undecided) == 0 {
		return nil
	}
	return fmt.Errorf("of %d keys %d are not linearizable %q, %d undecided %q; want none of either",
		v.Keys, len(v.Broken), firstFew(v.Broken), len(v.Undecided), firstFew(v.Undecided))
}

// firstFew returns as many keys as a person will look at.
func firstFew(keys []string) []string {
	const maxShown = 5
	return keys[:min(len(keys), maxShown)]
}

// Linearizable searches, for each key, for an order of its operations that a register
// could have executed. It checks one key at a time on each processor, because porcupine
// would start all partitions at once, and its memory grows with the square of a key's
// operations.
func Linearizable(operations []Operation) Verdict {
	return checkWithin(operations, keyTime, max(checkTime, time.Duration(len(operations))*operationTime))
}

func checkWithin(operations []Operation, each, all time.Duration) Verdict {
	began := time.Now()
	byKey := partition(operations)
	v := Verdict{Keys: len(byKey), Operations: len(operations)}
	keys := slices.Sorted(maps.Keys(byKey))
	results := make([]porcupine.CheckResult, len(keys))
	wait.EachLimited(len(keys), runtime.NumCPU(), func(i int) {
		results[i] = checkModel(registerModel(), byKey[keys[i]], min(each, all-time.Since(began)))
	})
	for i, key := range keys {
		switch results[i] {
		case porcupine.Ok:
		case porcupine.Illegal:
			v.Broken = append(v.Broken, key)
		default:
			v.Undecided = append(v.Undecided, key)
		}
	}
	v.Took = time.Since(began)
	return v
}

// checkModel checks one object. Without time left it returns no verdict, because porcupine
// treats a timeout of zero as no timeout.
func checkModel(model porcupine.Model, operations []porcupine.Operation, within time.Duration) porcupine.CheckResult {
	if within <= 0 {
		return porcupine.Unknown
	}
	return porcupine.CheckOperationsTimeout(model, operations, within)
}

// partition sorts operations by key, in the form porcupine wants. A write that
// never returned returns after everything else did.
func partition(operations []Operation) map[string][]porcupine.Operation {
	var last int64
	for i := range operations {
		last = max(last, operations[i].Call)
		if operations[i].Return != Never {
			last = max(last, operations[i].Return)
		}
	}
	byKey := make(map[string][]porcupine.Operation)
	for i := range operations {
		op := &operations[i]
		byKey[op.Key] = append(byKey[op.Key], porcupine.Operation{
			ClientId: op.Process, Input: op, Call: op.Call, Return: min(op.Return, last+1),
		})
	}
	return byKey
}

// visualize writes porcupine's picture of one key's operations, an HTML file.
func visualize(operations []Operation, key, path string) error {
	one := partition(operations)[key]
	_, info := porcupine.CheckOperationsVerbose(registerModel(), one, keyTime)
	if err := porcupine.VisualizePath(registerModel(), info, path); err != nil {
		return fmt.Errorf("visualize key %q: %w", key, err)
	}
	return nil
}

// ofKeys returns the operations on some keys, sorted by key and then by time of call.
func ofKeys(operations []Operation, keys []string) []Operation {
	out := slices.DeleteFunc(slices.Clone(operations), func(op Operation) bool { return !slices.Contains(keys, op.Key) })
	slices.SortStableFunc(out, func(a, b Operation) int { return cmp.Or(cmp.Compare(a.Key, b.Key), cmp.Compare(a.Call, b.Call)) })
	return out
}

// Versions checks that every operation saw the same version for a value, and that no two
// values of a key share a version.
func Versions(operations []Operation) error {
	type place struct{ key, value string }
	type version struct {
		key    string
		number uint64
	}
	versions, values := make(map[place]uint64), make(map[version]string)
	for i := range operations {
		op := &operations[i]
		if op.Version == 0 || op.Kind == Conflict || op.Return == Never {
			continue
		}
		at := place{op.Key, op.Value}
		if had, known := versions[at]; known && had != op.Version {
			return fmt.Errorf("value %s of key %s has version %d, and %d elsewhere", op.Value, op.Key, op.Version, had)
		}
		is := version{op.Key, op.Version}
		if had, known := values[is]; known && had != op.Value {
			return fmt.Errorf("version %d of key %s is value %s, and %s elsewhere", op.Version, op.Key, op.Value, had)
		}
		versions[at], values[is] = op.Version, op.Value
	}
	return nil
}

package fsm

import (
	"testing"
	"time"

	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/kv"
)

const someHash = "*2\r\n$4\r\nname\r\n$3\r\nAda\r\n"

// changeK is a command that changes the key "k" of bucket 1.
func changeK(c kv.Change) []byte {
	c.Key = "k"
	return codec.AppendChange(nil, codec.Origin{}, 1, []kv.Change{c})
}

func setHash(ttl time.Duration) []byte {
	return changeK(kv.Change{Do: kv.ChangeSet, Type: kv.TypeHash, Value: []byte(someHash), TTL: ttl})
}

// wantK checks that the key "k" has the bytes of someHash, a type and a version.
func wantK(t *testing.T, d *Data, of kv.Type, version uint64) {
	t.Helper()
	err := d.Get(1, []string{"k"}, func(_ int, p Pair) error {
		if string(p.Value) != someHash || p.Type != of || p.Version != version {
			t.Errorf("got the %v %q with version %d, want the %v %q with %d", p.Type, p.Value, p.Version, of, someHash, version)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

// TestWritesOfAHash: each write follows the one that has set a hash with version 2. All values have the same bytes.
func TestWritesOfAHash(t *testing.T) {
	pair := kv.Pair{Key: "k", Value: []byte(someHash)}
	stamp := codec.Stamp(2, kv.TypeHash)
	o := by(7, 1, 0)
	swap := func(version uint64, of kv.Type) []byte {
		return changeK(kv.Change{Check: true, Version: version, Do: kv.ChangeSet, Type: of, Value: pair.Value})
	}
	inPieces := func(of kv.Type) [][]byte {
		rest := kv.Change{Key: "k", Type: of, Value: pair.Value[9:]}
		return [][]byte{piece(o, 0, someHash[:9]), codec.AppendLastChange(nil, by(7, 1, 1), 1, 9, rest)}
	}
	for name, c := range map[string]struct {
		commands [][]byte
		fails    error
		want     kv.Type
	}{
		"a new TTL":                     {[][]byte{changeK(kv.Change{Do: kv.ChangeTTL, TTL: time.Minute})}, nil, kv.TypeHash},
		"no TTL":                        {[][]byte{changeK(kv.Change{Do: kv.ChangeTTL})}, nil, kv.TypeHash},
		"the same TTL, as recover sets": {[][]byte{changeK(kv.Change{Do: kv.ChangeTTL, TTL: kv.KeepTTL})}, nil, kv.TypeHash},
		"a hash in pieces":              {inPieces(kv.TypeHash), nil, kv.TypeHash},
		"a string in pieces":            {inPieces(kv.TypeString), nil, kv.TypeString},
		"set":                           {[][]byte{codec.AppendSet(nil, o, 1, []kv.Pair{pair})}, nil, kv.TypeString},
		"a string that keeps the TTL":   {[][]byte{changeK(kv.Change{Do: kv.ChangeSet, Value: pair.Value, TTL: kv.KeepTTL})}, nil, kv.TypeString},
		"swap with the version":         {[][]byte{codec.AppendSwap(nil, o, 1, 2, pair)}, nil, kv.TypeString},
		"swap with the stamp":           {[][]byte{codec.AppendSwap(nil, o, 1, stamp, pair)}, nil, kv.TypeString},
		"a change with the version":     {[][]byte{swap(2, kv.TypeHash)}, nil, kv.TypeHash},
		"a change with the stamp":       {[][]byte{swap(stamp, kv.TypeHash)}, nil, kv.TypeHash},
		"a change with another version": {[][]byte{swap(stamp+1, kv.TypeString)}, kv.ErrConflict, kv.TypeHash},
		"increment":                     {[][]byte{codec.AppendIncrement(nil, o, 1, "k", 1)}, kv.ErrInvalid, kv.TypeHash},
	} {
		t.Run(name, func(t *testing.T) {
			d := leading(t, openMem(t), 1)
			wantResult(t, "the hash", run1(t, d, setHash(time.Hour)), 2, nil)
			var last Result
			for _, command := range c.commands {
				last = run1(t, d, command)
			}
			wantResult(t, name, last, last.Value, c.fails)
			version := d.Position().Index
			if c.fails != nil {
				version = 2
			}
			wantK(t, d, c.want, version)
		})
	}
}

func TestEventsAndSnapshotsHaveTheType(t *testing.T) {
	d := leading(t, openMem(t), 1)
	f, err := d.Watch(&Watch{Bucket: 1, After: 1, MaxBytes: 1 << 20}, func(bool) {})
	if err != nil {
		t.Fatal(err)
	}
	mustApply(t, d, set(2, 1, "k", someHash))
	mustApply(t, d, Entry{Index: 3, Term: 1, Command: setHash(time.Hour)})
	events, _, err := f.End()
	if err != nil || len(events) != 2 || events[0].Type != kv.TypeString || events[1].Type != kv.TypeHash || events[1].Version != 3 {
		t.Errorf("got %+v, %v, want a string, and a hash with version 3", events, err)
	}
	other := openMem(t)
	install(t, other, 1, streamed(t, d))
	wantK(t, dataOf(t, other, 1), kv.TypeHash, 3)
}

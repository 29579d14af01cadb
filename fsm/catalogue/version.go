package catalogue

import (
	"encoding/binary"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/manykv/manykv/fsm/internal/logentry"
	"github.com/manykv/manykv/fsm/internal/pebblerow"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/kv"
)

// AppendRise appends the command that raises the cluster's format version, which all nodes of the
// map with the given epoch support. If the map has changed, a new node may not support it, so the
// command fails with kv.ErrConflict. If the cluster already has the version, nothing changes.
//
//	rise  version u8 · epoch u64
func AppendRise(dst []byte, version int, epoch uint64) []byte {
	dst = append(codec.AppendHeader(dst, codec.KindRise), byte(version))
	return binary.BigEndian.AppendUint64(dst, epoch)
}

func (s *State) raiseVersion(b *pebble.Batch, body *codec.Decoder) (Result, error) {
	version, epoch := int(body.U8()), body.U64()
	if err := body.Finish(); err != nil {
		return Result{Err: logentry.Invalid(err)}, nil
	}
	switch {
	case version > codec.NewestVersion:
		return Result{}, fmt.Errorf("%w (the cluster has format version %d, this node supports up to %d)", codec.ErrNewer, version, codec.NewestVersion)
	case version <= s.Version:
		return Result{}, nil
	case s.Map == nil || s.Map.Epoch != epoch:
		return Result{Err: fmt.Errorf("%w: the map has changed since epoch %d", kv.ErrConflict, epoch)}, nil
	}
	if s.Version < codec.ChangesVersion && version >= codec.ChangesVersion {
		if err := nameBuckets(b); err != nil {
			return Result{}, err
		}
	}
	s.Version = version
	return Result{}, b.Set(metaKey(tagVersion, ""), []byte{byte(version)}, nil)
}

// readVersion reads the cluster's format version. There is a row for it only after a rise.
func readVersion(from pebble.Reader) (int, error) {
	b, err := pebblerow.Get(from, metaKey(tagVersion, ""))
	switch {
	case err != nil:
		return 0, err
	case b == nil:
		return codec.FirstVersion, nil
	case len(b) != 1 || int(b[0]) <= codec.FirstVersion:
		return 0, fmt.Errorf("fsm: the version of the catalogue is %x, want one byte above %d", b, codec.FirstVersion)
	case int(b[0]) > codec.NewestVersion:
		return 0, fmt.Errorf("fsm: the catalogue: %w (it has format version %d, this node supports up to %d)", codec.ErrNewer, b[0], codec.NewestVersion)
	}
	return int(b[0]), nil
}

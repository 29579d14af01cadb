package catalogue

import (
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/manykv/manykv/fsm/internal/logentry"
	"github.com/manykv/manykv/fsm/internal/pebblerow"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/health"
	"github.com/manykv/manykv/kv"
)

// AppendHealth appends the command that replaces the view of the nodes' health. next has the version
// of the view from which it was derived; if that is outdated, the command fails with kv.ErrConflict.
// It fails with kv.ErrInvalid if it would exclude a majority. Nodes that are not members are ignored.
//
//	health  view (health.View)
func AppendHealth(dst []byte, next health.View) []byte {
	return next.Append(codec.AppendHeader(dst, codec.KindHealth))
}

func (s *State) changeHealth(b *pebble.Batch, body *codec.Decoder) (Result, error) {
	next, err := health.Decode(body.Rest())
	switch {
	case err != nil:
	case s.Map == nil || s.Version < codec.HealthVersion:
		err = fmt.Errorf("the nodes' health before the cluster has format version %d", codec.HealthVersion)
	case next.Version != s.Health.Version:
		return Result{Err: fmt.Errorf("%w: the nodes' health has changed meanwhile", kv.ErrConflict)}, nil
	default:
		next = next.Within(s.Map)
		err = s.Health.CheckChange(s.Map, next)
	}
	if err != nil {
		return Result{Err: logentry.Invalid(err)}, nil
	}
	return Result{}, s.setHealth(b, next, s.index)
}

func (s *State) setHealth(b *pebble.Batch, v health.View, version uint64) error {
	v.Version = version
	s.Health = v
	return b.Set(metaKey(tagHealth, ""), v.Append(nil), nil)
}

// readHealth reads the nodes' health. There is a row for it only after the first change.
func readHealth(from pebble.Reader) (health.View, error) {
	row, err := pebblerow.Get(from, metaKey(tagHealth, ""))
	if err != nil || row == nil {
		return health.View{}, err
	}
	v, err := health.Decode(row)
	if err != nil {
		return health.View{}, fmt.Errorf("fsm: the nodes' health in the catalogue: %w", err)
	}
	return v, nil
}

package coordinator

import (
	"context"
	"testing"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/transport"
)

// The users that the first attempt has restored may be the reason why the second is denied.
func TestAResentRestoreOfUsersStaysUnknown(t *testing.T) {
	for first, want := range map[error]kv.Code{transport.ErrLost: kv.CodeUnknown, transport.ErrNotSent: kv.CodeAccessDenied} {
		within(t, func(t *testing.T, ctx context.Context) {
			c := newFake(clusterSize{nodes: 1, shards: 1, replicas: 1}).coordinator(kv.Limits{})
			next := first
			call := func(context.Context, *wire.BackupRequest) ([]byte, error) {
				err := next
				next = &transport.RemoteError{Code: transport.CodeDenied}
				return nil, err
			}
			if _, _, err := c.Backup(ctx, wire.BackupRequest{Op: wire.RestoreUsers}, call); kv.CodeOf(err) != want {
				t.Errorf("after %q: got %v, want %v", first, err, want.Err(""))
			}
		})
	}
}

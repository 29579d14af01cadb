package server

import (
	"context"
	"io"
	"net/netip"

	"github.com/manykv/manykv/coordinator/fault"
	"github.com/manykv/manykv/internal/exitcode"
)

// FaultsFlag is the hidden flag with which `manykv up` starts its nodes. It is not a setting, so
// that no file or environment variable can turn it on.
const FaultsFlag = "faults-from-stdin"

// ReceiveFaults makes the node suffer the faults that its parent process sends. Call it before Run.
// Reads of fromParent must end with ctx, and then the faults end too.
func (s *Server) ReceiveFaults(ctx context.Context, fromParent io.Reader, toParent io.Writer) error {
	if addr, err := netip.ParseAddrPort(s.Config.Listen); err != nil || !addr.Addr().IsLoopback() {
		return exitcode.Usagef("listen %q, want a loopback address: faults are only for local clusters", s.Config.Listen)
	}
	s.faults = fault.NewChild(ctx, s.Config.Listen, fromParent, toParent, s.Logger)
	return nil
}

package coordinator

import (
	"github.com/manykv/manykv/coordinator/admin"
	"github.com/manykv/manykv/coordinator/route"
	"github.com/manykv/manykv/coordinator/watch"
)

// Programs can reach a Coordinator through cluster.Node, so the names that its methods use stay valid here.
// New code uses the packages that define them.
type (
	// AskFunc is route.AskFunc.
	AskFunc = route.AskFunc
	// BackupCall is admin.BackupCall.
	BackupCall = admin.BackupCall
	// PresentReads is watch.PresentReads.
	PresentReads = watch.PresentReads
	// Reservation is watch.Reservation.
	Reservation = watch.Reservation
	// ShardEvents is watch.ShardEvents.
	ShardEvents = watch.ShardEvents
	// Watcher is watch.Watcher.
	Watcher = watch.Watcher
	// WatchOptions is watch.Options.
	WatchOptions = watch.Options
)

// ErrScanGone is admin.ErrScanGone.
var ErrScanGone = admin.ErrScanGone

package space

import (
	"path/filepath"

	"github.com/manykv/manykv/internal/host/diskspace"
)

// The log that a node keeps for members that are behind never causes a refused write. Every
// measurement counts it as free, and deletes as much of it as it takes to leave keptMargins margins
// really free. Writes measure long before they have used those.
const keptMargins = 2

// releasable is a *raftlog.Kept.
type releasable interface {
	Bytes() int64
	Release(bytes int64) (released int64)
}

func (d *Disk) keptBytes() int64 {
	if d.cfg.KeptLog == nil {
		return 0
	}
	return d.cfg.KeptLog.Bytes()
}

// usage measures the disk, as if the kept log were deleted.
func (d *Disk) usage() (diskspace.Usage, error) {
	usage, err := d.cfg.measure(filepath.Dir(d.cfg.Path))
	if kept := d.keptBytes(); err == nil && kept > 0 {
		d.releaseFor(usage, 0)
		usage.Free += kept
	}
	return usage, err
}

// releaseFor deletes kept log until a disk with this real usage can spare so many bytes, and reports whether it can.
func (d *Disk) releaseFor(usage diskspace.Usage, bytes int64) bool {
	missing := keptMargins*Margin(usage.Size, d.cfg.Kept) + bytes - usage.Free
	return usage.Size == 0 || missing <= 0 || d.cfg.KeptLog.Release(missing) >= missing
}

// RoomToKeep reports whether the kept log may grow by so many bytes. Older parts of it may be deleted for them.
func (d *Disk) RoomToKeep(bytes int64) bool {
	usage, err := d.cfg.measure(filepath.Dir(d.cfg.Path))
	return err == nil && d.releaseFor(usage, bytes) && d.Use(bytes)
}

package diskspace

import "syscall"

// blockBytes returns the unit of the block counts. Bsize is the best size of a transfer, which can be much larger.
func blockBytes(fs *syscall.Statfs_t) uint64 { return uint64(fs.Frsize) }

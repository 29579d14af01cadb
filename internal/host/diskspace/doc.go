// Package diskspace reports the size and the free space of file systems.
package diskspace

// Usage describes a file system. As in df, it leaves out the blocks that only root may use.
type Usage struct {
	Device     string // the same for all directories of a file system
	Size, Free int64
}

// Package disk is a file system for fault tests that can lose unsynced data. A
// program under test has its data directory on it. The test can cut the disk's power,
// throttle it, make it fail, stall or run full, and flip bits in its files. This process serves
// the file system through FUSE, which needs Linux, root and /dev/fuse.
//
// This package is for manykv's own tests, and is not part of its public API.
//
// It promises:
//
//   - fsync and fdatasync of a file make its data and its size durable. fsync of a
//     directory makes operations on names durable (create, link, rename, remove), in
//     their order, up to the last one in that directory. Nothing else does: not
//     closing a file, waiting, or syncing a file whose name is new, nor sync(2) or
//     syncfs(2), which FUSE does not pass on.
//   - After [Disk.PowerCut], every synced byte and name is there. Of the unsynced
//     operations on names, the first few survive, as on a journalling file system.
//     Of the unsynced data, any blocks of 4 KiB survive, some of them torn at 512
//     bytes. A truncation survives or not. Holes are zeros. The result is always one
//     that a real power cut could leave.
//   - After a failed sync ([Fault]), the file's unsynced data behaves as on Linux:
//     readers see it, but later syncs skip it and succeed. It only becomes durable if
//     the block is written again.
//   - Readers, writers and shared mappings see each other's changes immediately: the
//     kernel's page cache is write-through, and is dropped when bits are flipped or
//     the power is cut.
//   - All random choices come from Config.Seed: the same operations in the same
//     order lose the same blocks.
//   - ClearFaults, PowerCut and Close release every operation that a fault blocks.
//     Close and PowerCut do not wait for programs with open files, which then get
//     ENOTCONN.
//
// It refuses symbolic links, device nodes, extended attributes, O_TMPFILE and
// the exchange of two names. Modes, owners and times are durable immediately. Writes
// to a mapping count when the kernel writes them back (msync, fsync, or when the
// mapping ends), and are lost if the power is cut before.
//
// Open mounts the disk, Close unmounts it. The Disk owns the mount point and the
// store, which has a folder with what readers see and one with what is durable, each
// with one file for every file written. Memory holds the names and one bit for every
// unsynced block. If a process ends without Close, it leaves the store and a dead
// mount, which the next Open at that place removes.
//
// This process may read and write files below its own mount with ordinary calls. It
// must not map them: a page fault would block the Go runtime that has to serve it.
//
// [ServeImage] is separate from a Disk. It imitates a cloud volume, with limits but without faults.
package disk

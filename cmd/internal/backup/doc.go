// Package backup writes the contents of a cluster to one file or S3 object, and restores them.
//
// It promises that a backup includes every write acknowledged before it began, with each shard as a
// snapshot. A backup gets its name only when it is complete, and ends with a mark that proves this.
// Damage anywhere in it is detected. Memory is bounded, whatever the size. In a directory, a cluster
// removes only its own backups, and a restore never silently takes an empty backup over a real one.
//
// A bucket that is replaced meanwhile has its whole old or new contents (reread.go).
//
// It does not promise a snapshot across shards: the order of writes to different shards may be
// lost.
//
// The backup process writes an archive, from which any moment can be restored: backups, and the
// changes after them. It records the moments that it cannot vouch for as gaps, and a restore
// refuses those.
//
// A Writer owns the order of the frames; the goroutines that read shards build blocks concurrently.
// format.go describes the format, place.go where backups are stored, and directory.go which of them
// are removed or restored. chain.go describes archives, follow.go writes them, inventory.go decides
// what they can restore, plan.go finds the files for a moment, and replay.go restores it.
// encrypt.go encrypts any of these files.
package backup

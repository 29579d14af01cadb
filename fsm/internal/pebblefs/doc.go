// Package pebblefs has the file systems that a store puts between Pebble and the disk. Each wraps
// another one, and none changes the contents of a file.
//
//   - Chunked writes tables in aligned chunks, and asks for disk space before each.
//   - Paced lets flushes and compactions pause, and keeps the disk's queue short.
//   - WriteBack starts the write-back of tables without a full sync, on any file system.
//   - Timed notices which reads wait for the disk, and lets reads ahead overlap.
//   - SyncedManifest keeps a power cut from losing a new manifest.
//   - Checked reports a corrupt large block at once.
//   - ReadOnly creates no lock file.
//   - Simulated has the faults of a simulated disk.
//
// VerifyManifest finds the damage that Pebble would take for a torn write.
package pebblefs

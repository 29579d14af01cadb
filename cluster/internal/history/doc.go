// Package history records the load of the cluster and of each node during the last hour. The console plots
// it for people who investigate a problem afterwards, perhaps that of a node that no longer responds.
//
// Time is divided into steps. After each step, every node reports to all others what it has served, and
// a node that starts copies the history of another. This package encodes those messages, and package
// gossip carries them. They may be lost, so the history is for display only.
//
// A Recorder starts no goroutines, and may be used by several. No other lock is taken while Recorder.mu is held.
package history

// Package oldbackup fails a single backup by a program of 1.3.0 or older if a bucket has taken another name meanwhile.
// Such a program scans the shards one after the other, and then reads the catalogue. It would store a part of a load
// under the name that the load has taken since. Newer programs read that bucket again, so this package ignores them.
// An older continuous backup has the rest of the load among its changes, but needs a pause before the switch (delay.go).
//
// The requests of one backup carry no common ID, and go to different nodes. So each node records, for each connection,
// which shards were scanned and what the catalogue was before the first scan. The node that gets the final request
// for the catalogue collects the records of that user from all nodes.
//
// Records are kept in memory. A backup begins on several nodes at once, so it escapes the check only if all of these
// restart or become unreachable. Concurrent backups of one user share their result.
package oldbackup

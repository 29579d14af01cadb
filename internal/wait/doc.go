// Package wait provides shared ways to wait: for a time, for several calls, for a lock, and for a
// call or a read that cannot be cancelled.
package wait

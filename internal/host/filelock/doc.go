// Package filelock locks files against other processes.
//
// A lock belongs to an open file and ends when the file is closed, or with the process. It only keeps out others that
// ask for a lock: the file can still be read and written. Neither function waits.
package filelock

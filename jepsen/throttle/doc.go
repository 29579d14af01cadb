// Package throttle delays the operations of an imitated disk as a cloud volume does.
//
// This package is for manykv's own tests, and is not part of its public API.
//
// It promises that operations complete in the order of their arrival, and that reads and writes together stay
// within a limit for bytes and one for operations. It works in real and in virtual time, because it only computes
// delays: the caller sleeps.
package throttle

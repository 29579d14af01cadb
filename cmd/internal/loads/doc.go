// Package loads adds to package reload what only the commands need: summaries, loads that can be resumed, and errors with
// hints for the command line (package exitcode).
//
// A conversion is a load that copies its own target, and loses none of the writes that programs make meanwhile (convert.go).
//
// The client belongs to the caller.
package loads

// Package loads fills a bucket out of its readers' sight, and then gives it the name that they use.
//
// A load is an ordinary bucket whose name is derived from its target's (package loadname). Each load has its own,
// so two loads never mix, and the target changes only when one is published.
//
// The cluster knows nothing of this convention. So nobody can be sure whether a load is running or abandoned. A restore
// removes the loads of earlier restores, and an import those of earlier imports that it has reason to (leftovers.go).
//
// A replacement is refused if the new contents have too few pairs, unless it is an undo or a restore (minpairs.go).
//
// One function decides the options of every bucket that a command fills (options.go). A conversion is a load that copies
// its own target, and loses none of the writes that programs make meanwhile (convert.go).
//
// The client belongs to the caller. Errors have hints for the command line (package exitcode).
package loads

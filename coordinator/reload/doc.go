// Package reload fills a bucket out of its readers' sight, and then gives it the name that they use. Client.Reload and
// the commands share it.
//
// This package is not meant for users: only what the public packages expose of it stays compatible.
//
// A load is an ordinary bucket whose name is derived from its target's (names.go). Each load has its own,
// so two loads never mix, and the target changes only when one is published.
//
// The cluster knows nothing of this convention. So nobody can be sure whether a load is running or abandoned. A restore
// removes the loads of earlier restores, and other loads remove those that they have reason to (leftovers.go).
//
// Every interface replaces a bucket through Replace, which refuses new contents with too few pairs (minpairs.go).
// One function decides the options of every bucket that is filled (options.go).
package reload

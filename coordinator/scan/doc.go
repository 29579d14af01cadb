// Package scan lists a bucket page by page, whichever shards have its keys. A Walk follows one range of
// hashes; Range merges the sorted pages of all shards. Both only call a ListFunc, and stay correct when
// shards split.
//
// This package is not meant for users: only what the public packages expose of it stays compatible.
package scan

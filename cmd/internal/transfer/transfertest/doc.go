// Package transfertest provides an in-memory bucket for tests.
//
// It counts calls and can make them fail. Pairs keep their TTL but never expire. It is safe for
// concurrent use.
package transfertest

//go:build !linux

package durable

// SyncData makes written data durable.
func SyncData(f interface{ Sync() error }) error { return f.Sync() }

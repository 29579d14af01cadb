// Package records reads pairs and lists of keys from files, and writes pairs as
// JSON and CSV. Package parquet, below it, does both for Parquet. Elements reads the batches of the HTTP API.
//
// It returns every pair exactly as it is in the file, or an error that names the line: it never
// silently guesses, replaces or drops anything. Input that only looks incomplete or misread is an error too, unless
// the caller accepts that sign (signs.go). If a flag can overcome an error, the error names it.
// The longest record bounds the memory, not the file.
//
// It does not know where the bytes come from, the cluster's limits, or what happens to a pair; all
// this is up to the caller.
package records

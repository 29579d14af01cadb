// Package certs holds the certificate of a process and the CAs that it trusts, and checks the certificates of peers.
//
// This package is not meant for users: only what the public packages expose of it stays compatible.
//
// It guarantees that a TLS configuration from [Credentials] accepts only peers whose certificate was signed by one of
// our CAs and names an [Identity] in our cluster. A [Store] checks the files every minute. It uses changed files only
// if they are complete, valid and for the same identity, and it warns before a certificate expires. If the CA and the
// certificate are replaced in one step, the old CA stays trusted for five minutes (overlap.go).
//
// It does not make certificates (package pki does), and it does not open or close connections: it tells its owner
// when a CA is no longer trusted.
//
// Credentials are immutable, and a Store replaces them as a whole. The owner of a Store runs [Store.Run], which waits
// for its own goroutines. Store.mu is the only lock; reading the current credentials does not take it.
package certs

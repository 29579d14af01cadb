// Package podcerts keeps the certificates of a cluster whose nodes are Kubernetes pods in Secrets: it creates those
// that are missing and renews those that are due.
//
// Concurrent and interrupted runs are safe. A certificate is stored only after the CA that signed it. A CA is replaced
// in steps, with enough time between them for every pod to load the new files.
//
// Supply does everything in the caller's goroutine, and ends with its context.
package podcerts

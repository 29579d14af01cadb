// Package address parses the addresses that people write in flags, settings and files.
//
// Errors quote the text and say what is expected, or how to correct a common mistake. The package resolves no names and
// opens no connections.
package address

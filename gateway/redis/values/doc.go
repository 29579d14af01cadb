// Package values implements the Redis commands on values: strings, numbers, bits, hashes, expiry, and those for keys of
// any type (generic.go). It also has Redis's patterns (glob.go) and what commands share to parse arguments.
//
// This package is not meant for users: only what the public packages expose of it stays compatible.
//
// A command is a function of its arguments and of the Pair for each of its keys. It changes only these pairs and its
// reply, so the server can run it again after a conflict, and in a transaction or a script. The package knows no
// connection and no store, and has no goroutines or locks. Only commands with expiry read the clock.
//
// args[0] is the command's name, and the caller has checked the number of arguments. A command has one of three forms:
//
//	func(p []*Pair, args [][]byte, out *resp.Writer) error // writes its reply, unless it returns an error
//	func(p []*Pair, args [][]byte) (int64, error)          // returns its reply, a number
//	func(h *Hash, args [][]byte, out *resp.Writer)         // only reads a hash
//
// A command that returns an error has changed nothing. Some writes need not read their pairs: a function whose name
// ends with Blindly returns the same change as a BlindWrite.
//
// The documentation of package redis says how to add a command.
package values

// Command manykv is manykv's only binary. It runs a node (server) or a local
// cluster (up), manages certificates (cert) and nodes (node, status, debug), and
// works with data (bucket, get, set, incr, cas, keys, …, import, export, bench).
//
// It promises stable exit codes: 0 success, 1 failure (or, for exists, false), 2
// usage error, 3 version conflict (cas); results on standard output and everything
// else on standard error; raw bytes from get; and --json where scripts need it.
//
// It refuses to guess: a failed write is reported key by key as applied, not
// applied or unknown; existing files are not overwritten; a running cluster is not
// started again; and removing replicas or data requires confirmation.
//
// Each command has a function that adds the flags, calls the package that does the work, and prints the result. Related
// commands share a file. The function's parameters are what the command uses: a cli is the selected cluster and the
// user's terminal (internal/terminal); a service runs until a signal. Errors determine the exit code
// (internal/exitcode).
//
// To add a command, add it to program.commands, and its examples to examples.go. cli.equip adds what all commands
// share.
//
// A command owns what it opens until it returns. SIGINT and SIGTERM cancel the context, which ends every command
// (signals.go). Only main ends the process.
package main

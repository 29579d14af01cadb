// Package exitcode adds exit codes to errors, and hints on what to try next. A command that returns any other
// error exits with code 1, without a specific hint.
package exitcode

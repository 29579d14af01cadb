// Package terminal handles a command's input and output: standard input, results on standard output, and messages,
// questions and progress on standard error.
//
// Outputs can be used concurrently. They keep their first error, so that a command checks it once, at the end.
package terminal

// Package logentry defines the result of a log entry. Packages fsm and catalogue both apply entries, and fsm imports
// catalogue, so the type is below both.
package logentry

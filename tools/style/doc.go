// Package style has only a test. It checks the one rule of our style that golangci-lint has no linter for: the
// header of an if or switch statement declares what the condition tests, and changes nothing else.
package style

// Package style has only tests. They check two rules that golangci-lint has no linter for:
//   - The header of an if or switch statement declares what the condition tests, and changes nothing else.
//   - Every make target that checks something runs for each change, or each night.
package style

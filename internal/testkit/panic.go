package testkit

import "fmt"

// PanicOf calls f, and returns the text with which it panics, or "" if it returns.
func PanicOf(f func()) (text string) {
	defer func() {
		if reason := recover(); reason != nil {
			text = fmt.Sprint(reason)
		}
	}()
	f()
	return ""
}

// Package cause keeps the cause of a context from changing the meaning of an error that wraps it.
//
// A caller may cancel a context with the error of another call, as errgroup does. If that call was never sent, a write
// that was sent and then cancelled would match "not sent" too, and be reported as not applied. A cause must not
// hide context.Canceled or context.DeadlineExceeded either.
package cause

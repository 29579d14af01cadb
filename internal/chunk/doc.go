// Package chunk divides items into batches that stay within a number of keys and a number of bytes.
//
// Items keep their order, and no batch is empty. An item that exceeds a limit on its own gets a batch of its own, so
// callers check the limits of single items themselves. The package has no state and no goroutines.
package chunk

// Package memory limits the memory that many requests use together.
//
// A Budget only counts: reserve memory before you allocate it, and return it when you no longer use
// it. Callers that wait get memory in the order in which they arrived. A Budget has no goroutines,
// and any goroutine may use it. A Reservation is the part of a Budget that one user holds.
//
// Each purpose has its own Budget. A request holds memory while it waits for that of its answer or its
// writes, so with one budget for all, requests could fill it and then wait for each other.
//
// Budgets are limits, and set no memory aside. A node's process has one Account, which sums up what they
// have reserved, and lends the value cache whatever Go's heap does not need for that and for its live
// data (loan.go). A large reservation waits until the cache has freed enough, and Go's memory limit
// moves with the loan. Both leave room for other memory outside the heap (AddOffHeap).
//
// Buffer and Recycle reuse the memory of messages (buffer.go). They reserve nothing: a buffer's user does.
//
// Reservation.mu is taken before Budget.mu.
package memory

// Package coalesce runs small calls together: calls that arrive while others are running wait, and
// then share a run. A run of ten calls often costs little more than a run of one.
//
// # Group
//
// A call of a Group has one key. If fewer than AtOnce runs with that key are in progress, the call
// runs at once, in the caller's goroutine and context. Otherwise it waits until the next of them ends,
// and then runs together with all other waiting calls. When the waiting calls reach the size Full they
// run at once, and no call waits longer than MaxWait. While a key is Congested, AtOnce counts as 1.
//
// A run that several Callers share takes all AtOnce places, and lasts until these callers have the results for their
// other keys too. While a key is Congested, so does the run of a single Caller. Callers in a loop thus stay together,
// although no call ever waits for one that has not been made.
//
// With AtOnce 1, and without Full and MaxWait, the runs with a key follow one another, and calls
// keep their order.
//
// A shared run has its own goroutine and context, without a deadline. It ends when Run returns. The
// context is cancelled once all callers have left. A caller that leaves does not affect the others.
//
// # Waves
//
// A call of Waves has parts for several keys, and runs for different keys are cheaper if they begin at
// the same moment. Waiting calls form a wave, with one run for each key. It begins when the previous
// wave has ended and most of that one's callers have called again, but no later than after MaxWait.
// A caller returns as soon as the runs with its own keys have ended, and never earlier, so runs may use
// its memory. Their context is cancelled once the contexts of all remaining callers have ended.
package coalesce

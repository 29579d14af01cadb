// Package timescale lets tests shorten the time that a cluster spends waiting: its election timeout,
// and the pauses of its periodic work. The program never sets a scale, so there Of returns its argument.
//
// All durations are scaled in proportion, so their relations hold at any scale if both sides are scaled:
//
//   - A read lease is nine tenths of the promise behind it. That is the only relation on which safety
//     depends, so all processes of a cluster must have the same scale.
//   - A promise is half an election timeout, and a leader steps down after a whole one.
//
// Time limits of requests are not scaled. A test that passes does not wait for them, and a busy
// machine stalls a process for just as long at any scale.
package timescale

// Package guard protects gateways from clients that demand too much: it limits memory, slows down wrong secrets, and
// recognises clients on the same machine. All types are safe for concurrent use.
//
// This package is not meant for users: only what the public packages expose of it stays compatible.
//
// All gateways of a node share one memory.Budget for what they read for clients. A read carries a memory.Reservation.
// When the node knows the size of a large answer, it reserves memory there before it receives the answer. If there is
// too little, the answer is skipped. The reader then releases what it holds, waits for its turn, and reads again. Memory
// stays reserved until the client has received the answer.
package guard

// Package memnet is a network in memory for simulations under testing/synctest.
//
// This package is for manykv's own tests, and is not part of its public API.
//
// It promises what package transport needs of TCP and UDP. Connections have buffers, deadlines and
// CloseWrite. A port without a listener refuses connections. A cut link loses packets and holds back
// the bytes of connections, which time out unless the link returns soon. Every wait lets virtual time pass.
//
// It does not reorder or duplicate packets, and connections do not compete for bandwidth.
//
// All types are safe for concurrent use. The mutex of the Network guards everything.
package memnet

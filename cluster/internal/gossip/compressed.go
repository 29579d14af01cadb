package gossip

// memberlist 0.6 decompresses messages without a limit, even if compression is off, so one packet
// could exhaust a node's memory. No version of manykv compresses gossip, so such packets are
// dropped. Streams need no check: only holders of a node's certificate can open them.
//
// memberlist 0.7 has a limit, but needs a version of go-metrics with which hashicorp/raft 1.7 and
// raft-boltdb 2.3 do not compile.

// isCompressed reports whether a packet has a compressed message. memberlist itself drops and logs
// packets that none of the keys decrypts.
func isCompressed(packet []byte, keys [][]byte) bool {
	message, _ := decrypt(packet, keys)
	return hasCompressed(message)
}

// hasCompressed reports whether a message is compressed, or contains one that is.
func hasCompressed(message []byte) bool {
	return contains(message, func(m []byte) bool { return m[0] == compressedMessage })
}

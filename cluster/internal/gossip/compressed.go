package gossip

import (
	"crypto/aes"
	"crypto/cipher"
	"encoding/binary"
	"slices"

	"github.com/hashicorp/memberlist"
)

// memberlist 0.6 decompresses messages without a limit, even if compression is off, so one packet
// could exhaust a node's memory. No version of manykv compresses gossip, so such packets are
// dropped. Streams need no check: only holders of a node's certificate can open them.
//
// memberlist 0.7 has a limit, but needs a version of go-metrics with which hashicorp/raft 1.7 and
// raft-boltdb 2.3 do not compile.

// The types of memberlist's messages that contain other messages.
const (
	compoundMessage   = 7  // count u8 · count × length u16 · messages
	compressedMessage = 9  // LZW
	checkedMessage    = 12 // CRC u32 · message
)

// isCompressed reports whether a packet has a compressed message. memberlist itself drops and logs
// packets that none of the keys decrypts.
func isCompressed(packet []byte, keys [][]byte) bool {
	const version, nonce = 1, 12 // bytes before the ciphertext
	sealed, label, err := memberlist.RemoveLabelHeaderFromPacket(packet)
	if err != nil || len(sealed) < version+nonce {
		return false
	}
	return slices.ContainsFunc(keys, func(key []byte) bool {
		block, err := aes.NewCipher(key)
		if err != nil {
			return false
		}
		gcm, err := cipher.NewGCM(block)
		if err != nil {
			return false
		}
		message, err := gcm.Open(nil, sealed[version:version+nonce], sealed[version+nonce:], []byte(label))
		return err == nil && hasCompressed(message)
	})
}

// hasCompressed reports whether a message is compressed, or contains one that is.
func hasCompressed(message []byte) bool {
	switch {
	case len(message) < 2:
		return false
	case message[0] == checkedMessage:
		return hasCompressed(message[min(5, len(message)):])
	case message[0] != compoundMessage:
		return message[0] == compressedMessage
	}
	header := min(2+2*int(message[1]), len(message))
	for lengths, rest := message[2:header], message[header:]; len(lengths) >= 2; lengths = lengths[2:] {
		n := min(int(binary.BigEndian.Uint16(lengths)), len(rest))
		if hasCompressed(rest[:n]) {
			return true
		}
		rest = rest[n:]
	}
	return false
}

package gossip

import (
	"crypto/aes"
	"crypto/cipher"
	"encoding/binary"

	"github.com/hashicorp/memberlist"
)

// A packet of memberlist is: label header · encryption version u8 · nonce · encrypted message.
const encryptionVersion = 1 // AES-GCM without padding

// The types of memberlist's messages, each in the message's first byte.
const (
	pingMessage       = 0  // MessagePack
	ackMessage        = 2  // MessagePack
	compoundMessage   = 7  // count u8 · count × length u16 · messages
	compressedMessage = 9  // LZW
	checkedMessage    = 12 // CRC u32 · message
)

func newGCM(key []byte) (cipher.AEAD, error) {
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, err
	}
	return cipher.NewGCMWithRandomNonce(block)
}

// decrypt returns the message and label of a packet, or nothing if none of the keys decrypts it.
func decrypt(packet []byte, keys [][]byte) (message []byte, label string) {
	sealed, label, err := memberlist.RemoveLabelHeaderFromPacket(packet)
	if err != nil || len(sealed) == 0 {
		return nil, ""
	}
	for _, key := range keys {
		gcm, err := newGCM(key)
		if err != nil {
			continue
		}
		if message, err := gcm.Open(nil, nil, sealed[1:], []byte(label)); err == nil {
			return message, label
		}
	}
	return nil, ""
}

// encrypt returns the packet for a message.
func encrypt(message, key []byte, label string) ([]byte, error) {
	gcm, err := newGCM(key)
	if err != nil {
		return nil, err
	}
	return memberlist.AddLabelHeaderToPacket(gcm.Seal([]byte{encryptionVersion}, nil, message, []byte(label)), label)
}

// contains reports whether a message matches, or contains one that does. match gets at least two bytes.
func contains(message []byte, match func(message []byte) bool) bool {
	switch {
	case len(message) < 2:
		return false
	case message[0] == checkedMessage:
		return contains(message[min(5, len(message)):], match)
	case message[0] != compoundMessage:
		return match(message)
	}
	header := min(2+2*int(message[1]), len(message))
	for lengths, rest := message[2:header], message[header:]; len(lengths) >= 2; lengths = lengths[2:] {
		n := min(int(binary.BigEndian.Uint16(lengths)), len(rest))
		if contains(rest[:n], match) {
			return true
		}
		rest = rest[n:]
	}
	return false
}

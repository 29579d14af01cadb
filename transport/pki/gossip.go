package pki

import (
	"bytes"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"github.com/manykv/manykv/internal/textfile"
)

// gossipKeyBytes is the key size of AES-256, which memberlist uses, and of our HMAC.
const gossipKeyBytes = 32

// maxGossipKeys limits the work for a forged packet, which is checked with each key. Changing the
// key needs two.
const maxGossipKeys = 4

// NewGossipKey writes gossip.key to dir: a secret that all nodes of a cluster share. NewCA also
// does that.
func NewGossipKey(dir string) error {
	if err := mustNotExist(dir, gossipKeyFile); err != nil {
		return err
	}
	return writeNew(filepath.Join(dir, gossipKeyFile), makeGossipKey(), keyMode)
}

// makeGossipKey returns the content of a new key file.
func makeGossipKey() []byte {
	var key [gossipKeyBytes]byte
	rand.Read(key[:]) // never fails: it crashes the program rather than return weak bytes
	return encodeGossipKey(key[:])
}

func encodeGossipKey(key []byte) []byte { return []byte(hex.EncodeToString(key) + "\n") }

// ShareGossipKey copies the gossip key of one directory to another. The error is fs.ErrNotExist if
// neither has one.
func ShareGossipKey(from, to string) error {
	file := filepath.Join(to, gossipKeyFile)
	there, err := ReadGossipKeys(file)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	keys, err := ReadGossipKeys(filepath.Join(from, gossipKeyFile))
	switch {
	case there != nil && (errors.Is(err, fs.ErrNotExist) || slices.EqualFunc(keys, there, bytes.Equal)):
		return nil
	case err != nil:
		return err
	case there != nil:
		return fmt.Errorf("pki: %s differs from the gossip key in %s, and is never overwritten", file, from)
	}
	var text []byte
	for _, key := range keys {
		text = append(text, encodeGossipKey(key)...)
	}
	return writeNew(file, text, keyMode)
}

// ReadGossipKeys reads the keys in a file, at least one, each on its own line as written by
// NewGossipKey. While a cluster changes its key, there are two: nodes send with the first and
// accept both.
func ReadGossipKeys(file string) (keys [][]byte, err error) {
	text, err := textfile.Read(file)
	if err != nil {
		return nil, fmt.Errorf("pki: gossip key: %w", err)
	}
	for line := range strings.Lines(strings.TrimSpace(string(text)) + "\n") {
		key, err := hex.DecodeString(strings.TrimSpace(line))
		if err != nil {
			return nil, fmt.Errorf("pki: gossip key %s: want %d bytes in hex: %w", file, gossipKeyBytes, err)
		}
		if len(key) != gossipKeyBytes {
			return nil, fmt.Errorf("pki: gossip key %s: got %d bytes, want %d", file, len(key), gossipKeyBytes)
		}
		keys = append(keys, key)
	}
	if len(keys) > maxGossipKeys {
		return nil, fmt.Errorf("pki: gossip key %s: got %d keys, want at most %d", file, len(keys), maxGossipKeys)
	}
	return keys, nil
}

package codec

import (
	"encoding/binary"
	"fmt"
)

// BundlesWith reports whether two commands of one client may share a bundle. Both must be sets, deletes, increments, or
// commands with a result for each key.
func BundlesWith(a, b []byte) bool {
	clientA, okA := bundles(a)
	clientB, okB := bundles(b)
	return okA && okB && clientA == clientB
}

// BundlesAcrossClients is BundlesWith for bundles with commands of several clients.
func BundlesAcrossClients(a, b []byte) bool {
	_, okA := bundles(a)
	_, okB := bundles(b)
	return okA && okB
}

// isBlind reports whether commands of this kind write whole pairs without reading them.
func (k Kind) isBlind() bool { return k == KindSet || k == KindSetFor || k == KindDelete }

// bundles reports whether a command may be part of a bundle, and which client sent it.
func bundles(command []byte) (client uint64, ok bool) {
	kind := KindOf(command)
	if !kind.isBlind() && kind != KindIncrement && !kind.HasKeyResults() || len(command) < headerBytes+8 {
		return 0, false
	}
	return binary.BigEndian.Uint64(command[headerBytes:]), true
}

// BundleBytes returns the maximum size of a bundle, given the number of its commands and their
// total size.
func BundleBytes(commands, bytes int) int {
	return headerBytes + (1+commands)*binary.MaxVarintLen32 + bytes
}

// AppendBundle appends a bundle of commands, all of which may share one. Each command has
// its own result, but all share one log entry and therefore one version.
func AppendBundle(dst []byte, commands [][]byte) []byte {
	dst = binary.AppendUvarint(AppendHeader(dst, KindBundle), uint64(len(commands)))
	for _, c := range commands {
		dst = AppendBytes(dst, c)
	}
	return dst
}

// bundledBytes is the minimum size of a command in a bundle: its length, header and client.
const bundledBytes = 1 + headerBytes + 8

// DecodeBundle returns the commands of a bundle, which alias it. It checks only their kinds.
func DecodeBundle(bundle []byte) ([][]byte, error) {
	kind, d, err := Header(bundle)
	if err != nil {
		return nil, err
	}
	if kind != KindBundle {
		return nil, fmt.Errorf("%w: command kind %d, want a bundle", ErrMalformed, kind)
	}
	n := d.Count(bundledBytes)
	if d.Err() == nil && n == 0 {
		d.Fail("an empty bundle")
	}
	commands := make([][]byte, n)
	for i := range commands {
		commands[i] = d.Bytes()
		if d.Err() == nil && !BundlesAcrossClients(commands[0], commands[i]) {
			d.Fail("command %d of %d in a bundle has kind %d, want only sets, deletes and increments", i+1, n, KindOf(commands[i]))
		}
	}
	return commands, d.Finish()
}

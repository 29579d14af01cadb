package certs

import (
	"bytes"
	"crypto/rand"
	"crypto/x509"
	"encoding/binary"
	"math/big"
	"time"
)

// The removal of a user ends the certificates that were issued before it. NotBefore is too early and too coarse to
// tell those from new ones, so our serial numbers have the time:
//
//	mark 4 bytes · Unix time in ns u64 · random 8 bytes

var serialMark = []byte("mkv1")

const serialBytes = 20

// NewSerial returns the serial number of a certificate that is issued at the given time.
func NewSerial(now time.Time) *big.Int {
	var random [8]byte
	rand.Read(random[:]) // never fails: it crashes the program instead

	serial := binary.BigEndian.AppendUint64(bytes.Clone(serialMark), uint64(now.UnixNano()))
	return new(big.Int).SetBytes(append(serial, random[:]...))
}

// Issued returns when a certificate was issued. If NewSerial has not numbered it, that is the start of its validity.
func Issued(cert *x509.Certificate) time.Time {
	serial := cert.SerialNumber.Bytes()
	if len(serial) != serialBytes || !bytes.HasPrefix(serial, serialMark) {
		return cert.NotBefore
	}
	return time.Unix(0, int64(binary.BigEndian.Uint64(serial[len(serialMark):])))
}

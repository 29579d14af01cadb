package certs_test

import (
	"crypto/x509"
	"math/big"
	"testing"
	"time"

	"github.com/manykv/manykv/transport/certs"
)

func TestIssued(t *testing.T) {
	now := time.Date(2027, 1, 2, 3, 4, 5, 6, time.UTC)
	cert := &x509.Certificate{SerialNumber: certs.NewSerial(now), NotBefore: now.Add(-time.Hour)}
	if got := certs.Issued(cert); !got.Equal(now) || cert.SerialNumber.Cmp(certs.NewSerial(now)) == 0 {
		t.Errorf("got %v from the serial number %x, want %v and a random part", got, cert.SerialNumber, now)
	}

	for _, foreign := range []*big.Int{big.NewInt(7), new(big.Int).Lsh(big.NewInt(1), 158)} {
		cert.SerialNumber = foreign
		if got := certs.Issued(cert); !got.Equal(cert.NotBefore) {
			t.Errorf("got %v from the serial number %x, want %v", got, foreign, cert.NotBefore)
		}
	}
}

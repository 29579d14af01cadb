package freeport

import (
	"net"
	"testing"
)

// A node may close its port and open it again: no other program gets it meanwhile.
func TestPortsAreReserved(t *testing.T) {
	const n = 3
	first, err := Row(n)
	if err != nil {
		t.Fatal(err)
	}
	for port := first; port < first+n; port++ {
		for range 2 {
			l, err := net.Listen("tcp", addr(port))
			if err != nil {
				t.Fatal(err)
			}
			if err := l.Close(); err != nil {
				t.Fatal(err)
			}
		}
		if err := reserve(port, 1); err == nil {
			t.Errorf("port %d was given to two callers", port)
		}
	}
}

func TestTakenPortsAreNotGiven(t *testing.T) {
	first, err := Row(1)
	if err != nil {
		t.Fatal(err)
	}
	l, err := net.Listen("tcp", addr(first))
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if err := check(first); err == nil {
		t.Errorf("port %d is in use, and is given to a caller", first)
	}
}

func TestReleaseFreesOnlyItsPorts(t *testing.T) {
	first, err := Row(2)
	if err != nil {
		t.Fatal(err)
	}
	before := len(reserved.sockets)
	Release(addr(first))
	if freed := before - len(reserved.sockets); freed != 1 || reserve(first+1, 1) == nil {
		t.Errorf("%d ports are released, want only %d", freed, first)
	}
}

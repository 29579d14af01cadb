package transport

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/net/dns/dnsmessage"
)

// nameServer answers all lookups of this process after a delay.
type nameServer struct {
	delay    time.Duration
	code     dnsmessage.RCode
	lastByte byte // the last byte of the address in 127.0.0.0/24
}

func (s *nameServer) serve(conn net.Conn) {
	defer conn.Close()
	var size uint16
	binary.Read(conn, binary.BigEndian, &size)
	query := make([]byte, size)
	io.ReadFull(conn, query)
	var m dnsmessage.Message
	if m.Unpack(query) != nil {
		return
	}
	time.Sleep(s.delay)
	m.Response, m.RecursionAvailable, m.RCode, m.Additionals = true, true, s.code, nil
	if q := m.Questions[0]; q.Type == dnsmessage.TypeA && s.code == dnsmessage.RCodeSuccess {
		m.Answers = []dnsmessage.Resource{{
			Header: dnsmessage.ResourceHeader{Name: q.Name, Class: q.Class}, Body: &dnsmessage.AResource{A: [4]byte{127, 0, 0, s.lastByte}},
		}}
	}
	answer, _ := m.Pack()
	conn.Write(append(binary.BigEndian.AppendUint16(nil, uint16(len(answer))), answer...))
}

// It replaces the process's resolver, so it is not parallel.
func TestLookupsOutliveAttempts(t *testing.T) {
	var server atomic.Pointer[nameServer]
	server.Store(new(nameServer))
	before := net.DefaultResolver
	defer func() { net.DefaultResolver = before }()
	net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		ours, theirs := net.Pipe()
		go server.Load().serve(ours)
		return theirs, nil
	}}
	net.DefaultResolver.LookupHost(t.Context(), "kv.test.") // package net must create its channels outside the bubble
	synctest.Test(t, func(t *testing.T) {
		trans := &Transport{ctx: t.Context(), hosts: hostTable{lookups: make(map[string]*hostLookup)}}
		defer trans.goroutines.Wait()
		const slow = dialWait + dialWait/2
		for _, step := range []struct {
			what   string
			server *nameServer // nil: the previous lookup is still running
			want   string      // "": an error
		}{
			{"the first attempt gives up", &nameServer{delay: slow, lastByte: 1}, ""},
			{"the next one gets the answer", nil, "127.0.0.1:7400"},
			{"a slow lookup yields the previous answer", &nameServer{delay: slow, lastByte: 2}, "127.0.0.1:7400"},
			{"a failed one yields that of the slow one", &nameServer{code: dnsmessage.RCodeServerFailure}, "127.0.0.2:7400"},
			{"a quick one yields its own", &nameServer{lastByte: 3}, "127.0.0.3:7400"},
			{"a deleted name has no address", &nameServer{code: dnsmessage.RCodeNameError}, ""},
			{"nor has it after a failure", &nameServer{code: dnsmessage.RCodeServerFailure}, ""},
		} {
			if step.server != nil {
				trans.goroutines.Wait()
				server.Store(step.server)
			}
			attempt, cancel := context.WithTimeout(t.Context(), dialWait)
			got, err := trans.dialTarget(attempt, "kv.test.:7400", 0)
			cancel()
			if _, ofDNS := errors.AsType[*net.DNSError](err); got != step.want || ofDNS != (step.want == "") {
				t.Errorf("%s: got %q, %v; want %q", step.what, got, err, step.want)
			}
		}
	})
}

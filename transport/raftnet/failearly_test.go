package raftnet

import (
	"strings"
	"testing"
	"time"
)

// A follower's process ends, and its next one opens the replica later: its leader must not wait for
// answers that will never come.
func TestAFollowerThatReturnsReceivesEntriesAtOnce(t *testing.T) {
	inPair(t, func(t *testing.T, p *pair) {
		fails := func(why string, after time.Duration, do func()) {
			t.Helper()
			began := time.Now()
			time.AfterFunc(after, do)
			_, err := p.append(entries("n1", span{count: 1, size: 10}))
			if err == nil || !strings.Contains(err.Error(), why) {
				t.Errorf("got %v, want %q", err, why)
			}
			if took := time.Since(began); took > after+100*time.Millisecond {
				t.Errorf("failed %v after it could not succeed any more", took-after)
			}
		}
		const while = 300 * time.Millisecond
		fails("the connection has ended", while, func() { p.n1.ConnectionLost("n2") })
		if err := p.g2.Close(); err != nil {
			t.Fatal(err)
		}
		opened := make(chan *Group, 1)
		fails("has just been opened", while, func() { opened <- p.n2.Group(1) })
		p.g2 = <-opened
		answerAll(p.g2, follower("n2"))
		if resp, err := p.append(entries("n1", span{count: 1, size: 10})); err != nil || !resp.Success {
			t.Errorf("got %+v, %v, want success", resp, err)
		}
	})
}

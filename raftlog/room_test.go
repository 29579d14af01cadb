package raftlog

import (
	"testing"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/internal/testkit"
)

func TestRoomIsMadeBeforeARecordIsWritten(t *testing.T) {
	var l *Log
	var asked int64
	l, err := Open(Config{Dir: t.TempDir(), MakeRoom: func(bytes int64) {
		if last, err := l.journal.LastIndex(); err == nil && last == 0 {
			asked += bytes
		}
	}})
	testkit.Must(t, err)
	testkit.Must(t, l.Shard(1).StoreLog(&raft.Log{Index: 1, Term: 1, Data: make([]byte, 1000)}))
	testkit.Must(t, l.Close())
	if asked < 1000 {
		t.Errorf("room was made for %d bytes before an entry of 1000 was written", asked)
	}
}

package datadir

import "github.com/manykv/manykv/raftlog"

// A Mark is the key of a text that is stored with a replica's votes. Programs that do not know it
// ignore it.
type Mark string

// The marks of a damaged replica. The text of each is the cause.
const (
	LogDamaged Mark = "LogDamaged" // the log has lost entries
	Rebuilding Mark = "Rebuilding" // the replica starts over, and has not caught up yet
)

// Read returns the text, or "" if the mark is not set.
func (m Mark) Read(votes *raftlog.ShardVotes) (string, error) {
	text, err := votes.Get([]byte(m))
	if IsNotFound(err) {
		return "", nil
	}
	return string(text), err
}

// Write makes a text durable. An empty one removes the mark.
func (m Mark) Write(votes *raftlog.ShardVotes, text string) error {
	if stored, err := m.Read(votes); err != nil || stored == text {
		return err
	}
	return votes.Set([]byte(m), []byte(text))
}

// MarkLogDamaged keeps a replica out of its Raft group until it is dropped. The first cause stays.
func MarkLogDamaged(votes *raftlog.ShardVotes, cause error) error {
	if first, err := LogDamage(votes); err != nil || first != "" {
		return err
	}
	return LogDamaged.Write(votes, cause.Error())
}

// LogDamage returns the cause that MarkLogDamaged has recorded, or "".
func LogDamage(votes *raftlog.ShardVotes) (cause string, err error) { return LogDamaged.Read(votes) }

package datadir

import (
	"errors"

	"github.com/manykv/manykv/raftlog"
)

// VotingStatus says whether a replica may take part in elections. It is stored with the votes; the
// values are part of the format.
type VotingStatus uint64

// The statuses of a replica.
const (
	VotingFull    VotingStatus = 0 // takes part in elections; founders have no record
	VotingJoining VotingStatus = 1
	VotingLeaving VotingStatus = 2 // its data is being dropped
)

var keyVotingStatus = []byte("Tenure")

// ReadVotingStatus returns the recorded status, or VotingFull if there is none.
func ReadVotingStatus(votes *raftlog.ShardVotes) (VotingStatus, error) {
	t, err := votes.GetUint64(keyVotingStatus)
	if IsNotFound(err) {
		return VotingFull, nil
	}
	return VotingStatus(t), err
}

// Record makes the status durable.
func (t VotingStatus) Record(votes *raftlog.ShardVotes) error {
	return votes.SetUint64(keyVotingStatus, uint64(t))
}

// HasRun reports whether this node has ever had a running replica of the shard. Its term is kept even
// if the replica is dropped.
func HasRun(votes *raftlog.ShardVotes) (bool, error) {
	for _, key := range [][]byte{CurrentTerm, KeySnapshot, KeyInstalling, keyVotingStatus} {
		if _, err := votes.Get(key); !IsNotFound(err) {
			return err == nil, err
		}
	}
	return false, nil
}

// CurrentTerm is Raft's key for the current term in its stable store.
var CurrentTerm = []byte("CurrentTerm")

// IsNotFound reports whether a key is missing in a stable store. Like Raft, it compares the text of
// the error.
func IsNotFound(err error) bool { return err != nil && err.Error() == "not found" }

// ErrQuarantined means that the replica's log or state has lost data. The replica takes no part in
// its group, since its vote could let acknowledged writes be overwritten.
var ErrQuarantined = errors.New("quarantined")

package scrub

import (
	"encoding/json"
	"hash/crc32"
	"os"
	"time"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/internal/host/durable"
)

// state is what a node remembers of its checks.
type state struct {
	Running   coordinator.Check `json:"running"`
	Last      coordinator.Check `json:"last"`
	Completed time.Time         `json:"completed"` // the time from which CheckStatus.Age counts

	Record    uint64 `json:"record"`     // the last record that the running check has read
	Table     uint64 `json:"table"`      // the last table that the running check has read
	LastTable uint64 `json:"last_table"` // the newest table when the running check began
}

func (s *state) begin(requested bool) {
	next := coordinator.Check{Number: max(s.Running.Number, s.Last.Number) + 1, Requested: requested, Began: time.Now()}
	*s = state{Running: next, Last: s.Last, Completed: s.Completed}
}

// savedState is the format of the file. Without the checksum, damage could make a check skip tables.
type savedState struct {
	State    json.RawMessage `json:"state"`
	Checksum uint32          `json:"checksum"`
}

// load returns the saved state, or that of a node that has never been checked.
func load(path string) state {
	var saved savedState
	var s state
	b, err := os.ReadFile(path)
	intact := err == nil && json.Unmarshal(b, &saved) == nil && crc32.ChecksumIEEE(saved.State) == saved.Checksum
	if !intact || json.Unmarshal(saved.State, &s) != nil {
		return state{Completed: time.Now()}
	}
	return s
}

// save writes the state. A failure, as on a full disk, only makes a restarted node read more.
func (c *Checker) save() {
	b, err := json.Marshal(c.current())
	if err == nil {
		b, err = json.Marshal(savedState{State: b, Checksum: crc32.ChecksumIEEE(b)})
	}
	if err == nil {
		err = durable.Replace(c.cfg.Path, c.cfg.Path+".new", b, 0o600)
	}
	if err != nil {
		c.cfg.Logger.Warn("cannot save the progress of the data check", "error", err)
	}
}

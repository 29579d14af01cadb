package coordinator

import "time"

// CheckStatus describes the checks in which a node reads its tables and its journal from the disk.
type CheckStatus struct {
	Running Check `json:"running,omitzero"` // the check in progress; zero if there is none
	Last    Check `json:"last,omitzero"`    // the check that ended last; zero if there is none
	// Age is the number of seconds since the last complete check ended. Until there is one, it
	// counts from when the node began to schedule checks.
	Age int64 `json:"age_seconds"`
	// ReadBytes is how much checks have read since the process began.
	ReadBytes uint64 `json:"read_bytes"`
	// DamagedRecords is the number of damaged journal records that any read has found since the
	// process began, including those that no replica needed.
	DamagedRecords uint64 `json:"damaged_records,omitempty"`
}

// Check is one pass over a node's tables and journal.
type Check struct {
	Number    uint64    `json:"number"`              // a node numbers its checks from 1
	Requested bool      `json:"requested,omitempty"` // an operator asked for it, so it runs faster
	Began     time.Time `json:"began"`
	Ended     time.Time `json:"ended,omitzero"`
	Bytes     int64     `json:"bytes"`             // the amount read so far
	Total     int64     `json:"total_bytes"`       // the estimated amount to read
	Damaged   int       `json:"damaged,omitempty"` // the number of damaged tables and records
	Damage    string    `json:"damage,omitempty"`  // the first damage that was found
	Error     string    `json:"error,omitempty"`   // why the check could not read everything
}

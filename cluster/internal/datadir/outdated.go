package datadir

import (
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/raftlog"
)

// readProcesses reads the process file of a directory with the given storage ID. Older versions write none.
func readProcesses(dir string, storage uint64) (state processState, err error) {
	path := filepath.Join(dir, processFile)
	b, err := os.ReadFile(path)
	if errors.Is(err, os.ErrNotExist) {
		return processState{}, nil
	}
	if err == nil {
		err = decodeJSON(b, &state)
	}
	if err != nil {
		return processState{}, fmt.Errorf("%s: %w", path, err)
	}
	if state.Storage != storage { // the file was left behind when the directory was emptied
		return processState{}, nil
	}
	return state, nil
}

// OutOfDate returns the evidence that the node has written more than this directory has, or "" if there is none.
// Either a node has refused the directory, or the node of one of the others would refuse it.
//
// A damaged journal may end early even in the node's own directory, so its length counts only if it is intact.
func (n *StoppedNode) OutOfDate(others []*StoppedNode, journalIntact bool) (evidence string, err error) {
	if n.processesErr != nil {
		return "", n.processesErr
	}
	if n.processes.Refused != "" {
		return n.processes.Refused, nil
	}
	last := uint64(math.MaxUint64)
	if journalIntact {
		if last, err = raftlog.LastRecordIn(n.Dir); err != nil {
			return "", err
		}
	}
	own := slices.Clone(n.processes.Own)
	if len(own) > 0 {
		own[len(own)-1].Record = last // the file has the record at which that process started
	}
	for _, other := range others {
		seen, known := other.processes.Peers[raft.ServerID(n.Server)]
		if known && !own.Includes(seen) {
			return fmt.Sprintf("%s knows a later state of this node (start %d, journal record %d)", other.Dir, seen.Number, seen.Record), nil
		}
	}
	return "", nil
}

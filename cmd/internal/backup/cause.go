package backup

import "fmt"

// Cause is the reason for a gap. It is empty before the first base, and in older archives.
type Cause string

// The causes of gaps. docs/backup.md says how to avoid each.
const (
	CauseOverflow Cause = "overflow"
	CauseRestart  Cause = "restart"
	CauseRollback Cause = "rollback"
	CauseUndated  Cause = "undated"
	CauseClock    Cause = "clock"
)

var explanations = map[Cause]string{
	CauseOverflow: "the nodes dropped changes before the backup process read them",
	CauseRestart:  "all reachable replicas of a shard restarted before the backup process read its changes",
	CauseRollback: "the cluster went back to an earlier state",
	CauseUndated:  "changes could not be dated to within a second",
	CauseClock:    "the backup process's clock was wrong",
}

// reportGap logs the start of a gap. The fault test reads these lines.
func (f *follower) reportGap(from Moment, cause Cause, detail string) {
	f.Note(fmt.Sprintf("gap after %s (%s): %s; %s", from, cause, explanations[cause], detail))
}

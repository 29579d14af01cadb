package status

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/gateway/console"
)

// Background work and its pacing are normal, so they never affect the verdict.

const (
	// busyShare is the share from which a node's tasks together are worth showing. Those of an idle node stay below it,
	// although some always have a backlog.
	busyShare = 0.05
	// Below both minShare and minBacklog, a task's row would show only zeros.
	minShare   = 0.005
	minBacklog = 50_000
	// minExpiryAge is the delay in removing expired keys from which it is reported.
	minExpiryAge = 10 * time.Second
)

// backgroundShare returns the sum of the shares of the node's tasks.
func (n *Node) backgroundShare() (sum float64) {
	for _, task := range n.Background.Tasks {
		sum += task.Share
	}
	return sum
}

// backgroundLimit describes the limit on the node's background work.
func (n *Node) backgroundLimit() string {
	if !n.Background.Limiting || n.Background.Limit == 0 {
		return "none"
	}
	return percent(n.Background.Limit)
}

// tasks returns the active tasks of busy nodes, or all tasks. The busiest come first, so that a shortened table has them.
func (v *View) tasks(all bool) (rows []console.Task) {
	type nodeTask struct {
		node *Node
		coordinator.TaskStatus
	}
	var tasks []nodeTask
	for n, report := range v.reports() {
		busy := report.HeldBack > 0 || n.backgroundShare() >= busyShare
		for _, task := range n.Background.Tasks {
			if all || busy && (task.Share >= minShare || task.Backlog >= minBacklog) {
				tasks = append(tasks, nodeTask{n, task})
			}
		}
	}
	slices.SortStableFunc(tasks, func(a, b nodeTask) int {
		return cmp.Or(cmp.Compare(b.Share, a.Share), cmp.Compare(b.Backlog, a.Backlog))
	})
	for _, task := range tasks {
		row := console.Task{Node: string(task.node.Node), Name: task.Name, Share: percent(task.Share), Backlog: "-", Limit: task.node.backgroundLimit()}
		if task.Backlog > 0 {
			row.Backlog = v.size(uint64(task.Backlog))
		}
		rows = append(rows, row)
	}
	return rows
}

// expiryNotes names the node that is furthest behind with removing expired keys.
func (v *View) expiryNotes() []console.Alert {
	var worst Node
	for n := range v.reports() {
		if n.ExpiryAge > worst.ExpiryAge {
			worst = *n
		}
	}
	age := time.Duration(worst.ExpiryAge) * time.Second
	if age < minExpiryAge {
		return nil
	}
	return []console.Alert{{
		Text:   fmt.Sprintf("node %s is %v behind with removing expired keys", worst.Node, age),
		Detail: "They are invisible, but still take space. If their backlog keeps growing, the node needs a faster disk or more memory.",
	}}
}

func taskTable(tasks []console.Task) [][]string {
	rows := [][]string{{"BACKGROUND", "TASK", "SHARE", "BACKLOG", "NODE'S LIMIT"}}
	for _, t := range tasks {
		rows = append(rows, []string{t.Node, t.Name, t.Share, t.Backlog, t.Limit})
	}
	return rows
}

package main

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/manykv/manykv/cmd/internal/recovery"
	"github.com/manykv/manykv/cmd/internal/terminal"
	"github.com/manykv/manykv/sharding"
)

// printPlan prints what is left of each shard, and what may be missing.
func printPlan(out *terminal.Output, plan *recovery.Plan) {
	out.Printf("cluster %s\n\n", plan.Cluster)
	rows := [][]string{{"DIRECTORY", "NODE", "PROBLEM"}}
	for _, d := range plan.Directories {
		node, _, _ := strings.Cut(d.Server, "@")
		problem := cmp.Or(d.Problem, "-")
		if d.Newer != "" {
			problem = strings.TrimSuffix("an older copy than "+d.Newer+"; "+d.Problem, "; ")
		}
		rows = append(rows, []string{d.Path, cmp.Or(node, "-"), problem})
	}
	out.Table(false, rows)
	out.Printf("\n")
	rows = [][]string{{"SHARD", "KEYS", "INTACT REPLICAS", "LAST ENTRY", "WRITTEN", "COMMITTED", "WRITTEN", "FROM"}}
	for i := range plan.Shards {
		s := &plan.Shards[i]
		row := []string{strconv.Itoa(int(s.Shard)), fmt.Sprintf("%.1f%%", 100*s.Keys), "none", "-", "-", "-", "-", "-"}
		if s.Shard == sharding.Meta {
			row[1] = "-"
		}
		if s.Unreadable > 0 {
			row[2] = "unreadable"
		}
		if s.From != "" {
			row[2] = fmt.Sprintf("%d of %s", s.Survivors, cmp.Or(strings.TrimPrefix(strconv.Itoa(s.Replicas), "0"), "unknown"))
			row[3], row[4] = strconv.FormatUint(s.Last.Index, 10), written(s.Last)
			row[7] = s.From
			if s.Committed.Index > 0 {
				row[5], row[6] = strconv.FormatUint(s.Committed.Index, 10), written(s.Committed)
			}
		}
		rows = append(rows, row)
	}
	out.Table(false, rows)
	out.Printf("\n%s", missing(plan))
}

func written(e recovery.Entry) string {
	if e.Written.IsZero() {
		return "unknown"
	}
	return e.Written.Local().Format(time.DateTime)
}

// missing explains which writes the new cluster may lack, and which it may have although they were never acknowledged.
func missing(plan *recovery.Plan) string {
	var complete, partial, lost []string
	for i := range plan.Shards {
		s := &plan.Shards[i]
		number := strconv.Itoa(int(s.Shard))
		switch {
		case s.From == "":
			lost = append(lost, number)
		case s.Complete:
			complete = append(complete, number)
		default:
			partial = append(partial, number)
		}
	}
	var text strings.Builder
	if len(complete) > 0 {
		fmt.Fprintf(&text, `Nothing is missing in %s, because a majority of the replicas is left. This holds only
for the nodes' own directories, and for copies made after the nodes stopped. Older copies, such
as volume snapshots, lack all later writes.
`, shards(complete))
	}
	damaged := slices.ContainsFunc(plan.Directories, func(d recovery.Directory) bool { return d.Problem != "" })
	if len(complete) == len(plan.Shards) && !damaged { // a node cannot use what other directories add
		text.WriteString(`If nothing is missing, you do not need a new cluster: start these nodes again, and replace the
others. NEVER start nodes with older copies: acknowledged writes would be lost on all nodes.
`)
	}
	if len(partial) > 0 {
		fmt.Fprintf(&text, `All writes up to the last entry are left in %s.
Writes acknowledged later may be missing, because only lost nodes or damaged files had them.
COMMITTED is the last entry that a node flushed or that a majority is known to hold. Later
entries were probably acknowledged, too, and are kept.
`, shards(partial))
	}
	if len(lost) > 0 {
		fmt.Fprintf(&text, "NO data of %s can be read. These keys will be missing in the new cluster.\n", shards(lost))
	}
	if plan.Shards[sharding.Meta].From == "" {
		text.WriteString(`Shard 0 stored the names of the buckets, and the users. Buckets that have keys are restored as
recovered-1, recovered-2 and so on. There are no users: every client certificate has full access.
`)
	}
	return text.String()
}

func shards(numbers []string) string {
	if len(numbers) == 1 {
		return "shard " + numbers[0]
	}
	return "shards " + strings.Join(numbers, ", ")
}

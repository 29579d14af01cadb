package status

import (
	"fmt"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/gateway/console"
	"github.com/manykv/manykv/internal/terminal"
	"github.com/manykv/manykv/sharding"
)

// diskHelp is the way out of a full disk.
const diskHelp = "Delete keys or buckets, enlarge the disks, or add nodes. Writes resume by themselves. To see what takes the space:"

// diskWarnings describes the states of a disk that need attention.
var diskWarnings = map[coordinator.DiskState]string{
	coordinator.DiskLow:       "the disk is getting full",
	coordinator.DiskFull:      "the disk is full",
	coordinator.DiskExhausted: "the disk is exhausted, so replicas that their shards can do without are paused",
}

func diskSize(bytes int64) string { return RoughSize(uint64(bytes)) }

// diskTable lists the nodes that report their disk.
func diskTable(nodes []Node) [][]string {
	rows := [][]string{{"DISK", "FREE", "RESERVE FILE", "ROOM FOR DATA", "STATE"}}
	for _, n := range nodes {
		if d := n.Disk; d.Size > 0 {
			rows = append(rows, []string{string(n.Node), diskSize(d.Free) + " of " + diskSize(d.Size), diskSize(d.Reserve), diskSize(d.Room), string(d.State)})
		}
	}
	return rows
}

// diskNotes describes the disks that are low or full.
func (v *View) diskNotes() []console.Alert {
	var disks alike
	for _, n := range v.Nodes {
		if warning := diskWarnings[n.Disk.State]; warning != "" {
			text := fmt.Sprintf("%s: %s (%s free)", n.Node, warning, v.roughSize(uint64(n.Disk.Free)))
			disks.add(n.Node, console.Alert{Text: text, Help: diskHelp, Command: listBucketsCommand, Disk: true})
		}
	}
	return disks.grouped("%d nodes have little disk space (%s)")
}

// spaceAlerts describes the shards that refuse new data.
func (v *View) spaceAlerts() []console.Alert {
	var refusing []sharding.Shard
	for _, s := range v.Shards {
		if s.NoSpace {
			refusing = append(refusing, s.Shard)
		}
	}
	if len(refusing) == 0 {
		return nil
	}
	text := fmt.Sprintf("disks are full: %s new data (%s); reads and deletes still work",
		terminal.Count(len(refusing), "shard refuses", "shards refuse"), names(refusing))
	return []console.Alert{{Text: text, Help: diskHelp, Command: listBucketsCommand, Disk: true}}
}

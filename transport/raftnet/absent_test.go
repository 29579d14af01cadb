package raftnet

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/internal/testkit"
)

func TestAFollowerReceivesEntriesAtOnceAfterALongAbsence(t *testing.T) {
	for away := time.Minute; away < 70*time.Second; away += 3 * time.Second { // at any point of Raft's longest pause
		withoutN3(t, 1, func(t *testing.T, c *cluster) {
			c.fill(0, 10, 100)
			time.Sleep(away)
			c.start("n3", c.open(t, "n3").Group)
			time.Sleep(1500 * time.Millisecond)
			if got, want := c.replicas["n3"][0].raft.LastIndex(), c.leader(0).LastIndex(); got != want {
				t.Errorf("after an absence of %v: n3 is at entry %d of %d", away, got, want)
			}
		})
	}
}

func TestNoRequestWaitsForAnAbsentServerThatWasRemoved(t *testing.T) {
	withoutN3(t, 1, func(t *testing.T, c *cluster) {
		time.Sleep(time.Minute)
		leader, group := c.leader(0), c.nets["n1"].group(0)
		if !group.isAbsent(server("n3"), leader.CurrentTerm()) {
			t.Fatal("n3 does not count as absent")
		}
		testkit.Must(t, leader.RemoveServer(raft.ServerID(server("n3")), 0, 0).Error())
		if group.isAbsent(server("n3"), leader.CurrentTerm()) {
			t.Error("requests still wait for n3")
		}
	})
}

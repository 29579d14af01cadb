package space

import (
	"log/slog"
	"slices"
	"testing"

	"github.com/manykv/manykv/cluster/internal/event"
	"github.com/manykv/manykv/coordinator"
)

type payroll struct{}

func (payroll) LargestBuckets() string { return "payroll (1 GiB)" }

func TestEventsNameNoBuckets(t *testing.T) {
	var got []event.Event
	d := &Disk{logged: coordinator.DiskOK}
	d.cfg.Logger = slog.New(slog.DiscardHandler)
	d.cfg.Events = func(e event.Event) { got = append(got, e) }
	d.cfg.Buckets = payroll{}
	d.status.Store(&coordinator.DiskStatus{State: coordinator.DiskFull, Free: 7, Size: 100})
	d.log()
	if want := []event.Event{{Kind: "disk full", Detail: "free=7 room=0 size=100"}}; !slices.Equal(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

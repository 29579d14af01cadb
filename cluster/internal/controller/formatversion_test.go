package controller

import (
	"errors"
	"testing"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/fsm/catalogue"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

func TestAnUnknownFormatIsUnavailable(t *testing.T) {
	c := startCluster(t, 3)
	c.allowed = kv.OrderedVersion
	controller := New(c.config())
	check := func(when string, version int, want kv.Code, unknown bool) {
		t.Helper()
		err := controller.Supports(version)
		if kv.CodeOf(err) != want || errors.Is(err, coordinator.ErrFormatUnknown) != unknown {
			t.Errorf("%s: got %v, want %v (format unknown: %t)", when, err, want.Err(""), unknown)
		}
	}
	check("before joining", kv.ReceiptsVersion, kv.CodeUnavailable, true)
	_, err := controller.decide(t.Context(), catalogue.AppendInit(nil, c.first))
	testkit.Must(t, err)
	check("above the node's setting", kv.ReceiptsVersion, kv.CodeInvalid, false)
	check("before the upgrade", kv.OrderedVersion, kv.CodeUnavailable, false)
	testkit.Must(t, controller.note(kv.OrderedVersion, 0))
	check("during the upgrade", kv.OrderedVersion, kv.CodeUnavailable, true)
	testkit.Must(t, controller.AdoptVersion(kv.OrderedVersion))
	check("after the upgrade", kv.OrderedVersion, kv.CodeOK, false)
}

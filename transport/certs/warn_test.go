package certs

import (
	"strings"
	"testing"
	"time"

	"github.com/manykv/manykv/transport/certtest"
)

func TestWarningsBeforeTheEnd(t *testing.T) {
	t.Parallel()
	day := 24 * time.Hour
	ca := certtest.NewCA(t, "one", time.Now().Add(100*day))
	node := certtest.NewFiles(t, nodeN1)
	node.Put(node.Issue(ca, 60*day), ca)
	lines := new(logLines)
	store := run(t, load(t, node, lines))
	own, above := store.Current().Validity()
	for _, step := range []struct {
		at   time.Time
		want []string // text expected in the lines so far
	}{
		{own.Until.Add(-31 * day), nil},
		{own.Until.Add(-30 * day), []string{"certificate expires soon"}},
		{own.Until.Add(-29 * day), []string{"certificate expires soon"}},
		{own.Until.Add(-7 * day), []string{"certificate expires soon", "days=7"}},
		{own.Until.Add(-day), []string{"days=30", "days=7", "days=1"}},
		{own.Until, []string{"days=30", "days=7", "days=1", "certificate expired"}},
		{own.Until.Add(time.Minute), []string{"days=30", "days=7", "days=1", "certificate expired"}},
		{own.Until.Add(2 * time.Hour), []string{"days=30", "days=7", "days=1", "expired", "expired"}},
		{above.Until.Add(-7*day - time.Minute), []string{"", "", "", "", "", "expired", "CA certificate expires soon"}},
	} {
		store.warn(step.at)
		got := lines.all()
		if len(got) != len(step.want) {
			t.Fatalf("at %s: got %d lines, want %d: %s", step.at, len(got), len(step.want), got)
		}
		for i, words := range step.want {
			if !strings.Contains(got[i], words) {
				t.Errorf("at %s: got %q, want %q", step.at, got[i], words)
			}
		}
	}
}

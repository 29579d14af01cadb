package local

import (
	"slices"
	"strings"
	"testing"

	"github.com/pelletier/go-toml/v2"
)

func TestEveryVariableIsPassedOnOrExplained(t *testing.T) {
	passed, notes := nodeEnvironment([]string{
		"PATH=/bin", "MANYKV_NAME=n9", "MANYKV_LOG_LEVEL=debug", "MANYKV_REDIS=:6379", "MANYKV_LOGLEVEL=secret", "MANYKV_PPROF=", "MANYKV_ZONE=a=b",
	})
	if want := []string{"PATH=/bin", "MANYKV_LOG_LEVEL=debug", "MANYKV_ZONE=a=b"}; !slices.Equal(passed, want) {
		t.Errorf("got %q, want %q", passed, want)
	}
	want := []string{
		"ignoring MANYKV_NAME: the nodes are called n1, n2 and so on",
		"ignoring MANYKV_REDIS: use --redis",
		"ignoring MANYKV_LOGLEVEL: nodes have no such setting; 'manykv server --help' lists their settings",
		"all nodes use MANYKV_LOG_LEVEL, MANYKV_ZONE from the environment",
	}
	if !slices.Equal(notes, want) {
		t.Errorf("got %q, want %q", notes, want)
	}
}

func TestTheEnvironmentCannotOverrideThePlan(t *testing.T) {
	pl := &plan{Nodes: 1, Shards: 2, Ports: []int{1}, HTTP: 2, Redis: 3, RedisMulti: "each", Memory: 1e9}
	var written map[string]any
	text, err := toml.Marshal(pl.nodeConfig(0))
	if err == nil {
		err = toml.Unmarshal(text, &written)
	}
	if err != nil || len(written) == 0 {
		t.Fatalf("got %v, %v, want settings", written, err)
	}
	for setting := range written {
		if passed, _ := nodeEnvironment([]string{"MANYKV_" + strings.ToUpper(setting) + "=1"}); len(passed) > 0 {
			t.Errorf("nodes get %q", passed)
		}
	}
}

package server

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/manykv/manykv/internal/host/kube"
	"github.com/manykv/manykv/internal/host/kube/kubetest"
)

// TestTheFirstPodsFormTheCluster: whatever number they begin with.
func TestTheFirstPodsFormTheCluster(t *testing.T) {
	api := kubetest.Start(t)
	k, err := kube.InPod(api.Env, api.Account)
	if err != nil {
		t.Fatal(err)
	}
	forms := func(ordinal int) bool {
		o := &pod{kube: k, set: "kv", ordinal: ordinal, logger: slog.New(slog.DiscardHandler)}
		return o.isAmongFirst(t.Context(), 3)
	}
	for _, c := range []struct {
		first int
		want  []int
	}{{0, []int{0, 1, 2}}, {1, []int{1, 2, 3}}, {5, []int{5, 6, 7}}} {
		api.Delete("statefulsets/kv")
		api.ScaleFrom("kv", c.first, 5)
		var got []int
		for ordinal := c.first; ordinal < c.first+5; ordinal++ {
			if forms(ordinal) {
				got = append(got, ordinal)
			}
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("from %d on: got %v, want %v", c.first, got, c.want)
		}
	}
	api.ScaleFrom("kv", 5, 4) // another specification
	if forms(5) {
		t.Error("pod 5 of a set that was changed formed a cluster")
	}
	api.Intercept(func(*http.Request) *kubetest.Answer { return &kubetest.Answer{Code: http.StatusForbidden} })
	if !forms(2) || forms(5) {
		t.Error("without the API, want pod 2 to form a cluster, and pod 5 not to")
	}
}

// TestMessagesNameTheChartsValues: its users have never seen the settings behind them.
func TestMessagesNameTheChartsValues(t *testing.T) {
	values, err := os.ReadFile("../../../deploy/helm/manykv/values.yaml")
	if err != nil {
		t.Fatal(err)
	}
	for known, value := range chartValues {
		_, name, nested := strings.Cut(value, ".")
		if !nested {
			name = value
		}
		if !strings.Contains(string(values), name+": ") || help[known] == "" {
			t.Errorf("%s: there is no such setting, or no value %s", known, value)
		}
	}
	for set, want := range map[string][]string{"kv": {"foundingNodes", "api.open"}, "": {"", ""}} {
		c := &Config{StatefulSet: set}
		if got := []string{c.node().ExpectSetting, c.chartValue("api_open")}; !slices.Equal(got, want) {
			t.Errorf("StatefulSet %q: got %q, want %q", set, got, want)
		}
	}
}

// TestAPodGivesUpWhenItsStatefulSetIsGone for a whole minute.
func TestAPodGivesUpWhenItsStatefulSetIsGone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		there, silent := error(nil), errors.New("no answer")
		answers := []error{there, kube.ErrForbidden, kube.ErrForbidden, silent, kube.ErrNotFound, kube.ErrForbidden, kube.ErrForbidden, there}
		asked := 0
		err := untilGone(t.Context(), func(context.Context) error {
			asked++
			if asked <= len(answers) {
				return answers[asked-1]
			}
			return kube.ErrNotFound
		})
		if want := len(answers) + int(goneAfter/sweepEvery); !errors.Is(err, kube.ErrNotFound) || asked != want {
			t.Errorf("got %v after %d answers, want %d", err, asked, want)
		}
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if err := untilGone(ctx, func(context.Context) error { return there }); !errors.Is(err, context.Canceled) {
			t.Errorf("got %v, want it to end with the leaving", err)
		}
	})
}

func TestPodsAreNamedAfterTheirStatefulSet(t *testing.T) {
	for name, want := range map[string]int{"kv-0": 0, "kv-12": 12, "kv-": -1, "kv-01": -1, "kv--1": -1, "kv-+1": -1, "kv": -1, "other-1": -1, "kv-1-1": -1} {
		if got, ok := ordinalIn("kv", name); ok != (want >= 0) || ok && got != want {
			t.Errorf("%s: got %d, %v, want %d", name, got, ok, want)
		}
	}
}

package check

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"helm.sh/helm/v3/pkg/chart/loader"
)

// releasedChart returns an archive of the last release's chart.
func releasedChart(t *testing.T) string {
	t.Helper()
	all := releases(t)
	tree := all[len(all)-1] + ":deploy/helm"
	if exec.CommandContext(t.Context(), "git", "cat-file", "-e", tree).Run() != nil {
		t.Skip("the history has no released chart")
	}
	archive := filepath.Join(t.TempDir(), "manykv.tgz")
	git := exec.CommandContext(t.Context(), "git", "-C", repository, "archive", "-o", archive, tree, "manykv")
	if out, err := git.CombinedOutput(); err != nil {
		t.Fatalf("git archive: %v\n%s", err, out)
	}
	return archive
}

func TestReleasedSettingsStayValid(t *testing.T) {
	archive := releasedChart(t)
	released, err := loader.Load(archive)
	if err != nil {
		t.Fatal(err)
	}
	settings := settingsIn(t, string(released.Schema))
	if len(settings) == 0 {
		t.Fatal("the released chart has no settings")
	}
	for name, s := range settings {
		for _, value := range s.samples() {
			given := fmt.Sprintf("settings: {%s: %#v}", name, value)
			_, err := renderChart(archive, "kv", "stores", given)
			if err != nil && strings.Contains(err.Error(), "is set by the chart") {
				continue // the release has refused it too
			}
			mustRender(t, given)
		}
	}
}

// fixedFields are the fields of specs that an upgrade must keep. Kubernetes refuses to change most
// of them, and the URI of a certificate names its user.
var fixedFields = map[string][]string{
	"StatefulSet": {"selector", "serviceName", "podManagementPolicy", "volumeClaimTemplates"},
	"Deployment":  {"selector"},
	"Job":         {"template"},
	"Service":     {"clusterIP", "selector"},
	"Certificate": {"uris"},
}

// fixedIn returns the fixed fields of all objects, by kind, name and field.
func fixedIn(t *testing.T, rendered map[string]string) values {
	t.Helper()
	type resource struct {
		Kind     string
		Metadata meta
		Spec     values
	}
	fixed := values{}
	for _, document := range documents(manifests(rendered)) {
		o := decode[resource](t, document)
		claims, _ := o.Spec["volumeClaimTemplates"].([]any)
		for _, claim := range claims { // the API server sets both fields before it compares
			claim.(map[string]any)["apiVersion"] = "v1"
			claim.(map[string]any)["kind"] = "PersistentVolumeClaim"
		}
		for _, field := range fixedFields[o.Kind] {
			fixed[o.Kind+"/"+o.Metadata.Name+"/"+field] = o.Spec[field]
		}
	}
	return fixed
}

func TestUpgradeKeepsImmutableFields(t *testing.T) {
	released := releasedChart(t)
	for _, given := range []string{"", labelledPods, labelledPods + certManager + "\npersistence: {annotations: {a: b}}"} {
		rendered, err := renderChart(released, "kv", "stores", given)
		if err != nil {
			t.Fatal(err)
		}
		now := fixedIn(t, mustRender(t, given))
		for field, want := range fixedIn(t, rendered) {
			got, exists := now[field]
			if !exists && strings.HasPrefix(field, "Job/") {
				continue // a changed Job has a new name
			}
			if !reflect.DeepEqual(got, want) {
				t.Errorf("%s changes from %v to %v with the values %q", field, want, got, given)
			}
		}
	}
}

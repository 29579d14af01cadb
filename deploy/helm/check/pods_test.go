package check

import (
	"bytes"
	"encoding/json"
	"os"
	"testing"

	"sigs.k8s.io/yaml"
)

// container is what the program is started with.
type container struct {
	Args []string `json:"args"`
	Env  []any    `json:"env,omitempty"`
}

type podSpec struct{ InitContainers, Containers []container }

// TestPods keeps a file in step that tells the program's own tests how its pods are started.
func TestPods(t *testing.T) {
	const file = "../../../cmd/manykv/testdata/pods.json"
	rendered, err := render("manykv", "default", "")
	if err != nil {
		t.Fatal(err)
	}
	var nodes, certificates struct {
		Spec struct{ Template struct{ Spec podSpec } }
	}
	var test struct{ Spec podSpec }
	for from, into := range map[string]any{"statefulset.yaml": &nodes, "certificates-job.yaml": &certificates, "tests/batch.yaml": &test} {
		if err := yaml.Unmarshal([]byte(rendered["manykv/templates/"+from]), into); err != nil {
			t.Fatal(err)
		}
	}
	var want bytes.Buffer
	e := json.NewEncoder(&want)
	e.SetIndent("", "\t")
	if err := e.Encode(map[string][]container{
		"nodes": nodes.Spec.Template.Spec.Containers, "certificates": certificates.Spec.Template.Spec.Containers,
		"test": append(test.Spec.InitContainers, test.Spec.Containers...),
	}); err != nil {
		t.Fatal(err)
	}
	if got, err := os.ReadFile(file); err != nil || !bytes.Equal(got, want.Bytes()) {
		differs(t, file, want.String())
	}
}

// TestAllPods keeps a file in step with most of what the chart has: `make test-pods` starts the containers in it.
func TestAllPods(t *testing.T) {
	const file = "../../../jepsen/pods/testdata/chart.yaml"
	rendered, err := render("manykv", "default", `
networkPolicy:
  enabled: true
  clients: [{podSelector: {matchLabels: {app: shop}}}]
  monitoring: [{podSelector: {matchLabels: {app: prometheus}}}]
api: {enabled: true, open: true}
redis: {enabled: true, open: true}
commands: {enabled: true}
backup: {enabled: true, target: /backups/, persistentVolumeClaim: backups}`)
	if err != nil {
		t.Fatal(err)
	}
	want := "# Made from deploy/helm/manykv by `make manifests`, for the tests in this package.\n" + manifests(rendered)
	if got, err := os.ReadFile(file); err != nil || string(got) != want {
		differs(t, file, want)
	}
}

// Package check renders the chart with Helm's engine and checks what comes out: `make test-chart`. With -update it
// writes what is made from the chart: deploy/kubernetes/manykv.yaml.
package check

import (
	"flag"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/yannh/kubeconform/pkg/validator"
	"helm.sh/helm/v3/pkg/chart/loader"
	"helm.sh/helm/v3/pkg/chartutil"
	"helm.sh/helm/v3/pkg/engine"
	"sigs.k8s.io/yaml"
)

const (
	chartDir = "../manykv"
	manual   = "../../../docs/kubernetes.md"
	// kubeVersion is the version of Kubernetes for which the chart is rendered, unless a test names another.
	kubeVersion = "v1.35.0"
)

var update = flag.Bool("update", false, "write the files that are made from the chart")

type values = map[string]any

// renderer returns what Helm makes of the chart, by template.
type renderer func(release, namespace, given string) (map[string]string, error)

// renderers are those of Helm 3 and, with the tag helm4, which takes long to build, of Helm 4.
var renderers = map[string]renderer{"3": render}

func render(release, namespace, given string) (map[string]string, error) {
	return renderChart(chartDir, release, namespace, given)
}

// mustRender renders the release kv.
func mustRender(t *testing.T, given string) map[string]string {
	t.Helper()
	rendered, err := render("kv", "stores", given)
	if err != nil {
		t.Fatalf("%s: %v", given, err)
	}
	return rendered
}

func decode[T any](t *testing.T, text string) (decoded T) {
	t.Helper()
	if err := yaml.Unmarshal([]byte(text), &decoded); err != nil {
		t.Fatal(err)
	}
	return decoded
}

// renderChart renders the chart in a directory or an archive.
func renderChart(path, release, namespace, given string) (map[string]string, error) {
	return renderFor(kubeVersion, path, release, namespace, given)
}

// renderFor is renderChart for a version of Kubernetes.
func renderFor(version, path, release, namespace, given string) (map[string]string, error) {
	c, err := loader.Load(path)
	if err != nil {
		return nil, err
	}
	var v values
	if err := yaml.UnmarshalStrict([]byte(given), &v); err != nil {
		return nil, err
	}
	cluster := chartutil.DefaultCapabilities.Copy()
	cluster.KubeVersion = chartutil.KubeVersion{Version: version}
	all, err := chartutil.ToRenderValues(c, v, chartutil.ReleaseOptions{Name: release, Namespace: namespace, IsInstall: true, Revision: 1}, cluster)
	if err != nil {
		return nil, err
	}
	return engine.Render(c, all)
}

// manifests returns the objects of rendered templates as one stream, without the notes and empty documents.
func manifests(rendered map[string]string) string {
	var all strings.Builder
	for _, file := range slices.Sorted(maps.Keys(rendered)) {
		text := strings.TrimSpace(rendered[file])
		if filepath.Ext(file) == ".yaml" && text != "" {
			all.WriteString("---\n" + text + "\n")
		}
	}
	return all.String()
}

// conforms checks a stream of objects with kubeconform: unknown kinds and fields are errors.
func conforms(t *testing.T, stream string) {
	t.Helper()
	v, err := validator.New([]string{"schemas/{{.ResourceKind}}{{.KindSuffix}}.json"}, validator.Opts{Strict: true})
	if err != nil {
		t.Fatal(err)
	}
	valid := 0
	for _, r := range v.Validate("chart", io.NopCloser(strings.NewReader(stream))) {
		switch r.Status {
		case validator.Valid:
			valid++
		case validator.Empty:
		default:
			t.Errorf("%v\n%s", r.Err, r.Resource.Bytes)
		}
	}
	if valid == 0 {
		t.Error("no objects")
	}
}

// differs writes a file that is made from the chart, or says that it is out of date.
func differs(t *testing.T, file, want string) {
	t.Helper()
	if !*update {
		t.Fatalf("%s is out of date: run make manifests", file)
	}
	if err := os.WriteFile(file, []byte(want), 0o644); err != nil {
		t.Fatal(err)
	}
}

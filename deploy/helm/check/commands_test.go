package check

import (
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"helm.sh/helm/v3/pkg/chartutil"
	"helm.sh/helm/v3/pkg/strvals"
	appsv1 "k8s.io/api/apps/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"sigs.k8s.io/yaml"
)

const (
	// installed has the values of a release that differs from the defaults in ways that an upgrade must not undo.
	installed = "replicas: 7\nimage: {repository: registry.example/own, tag: own}\nautoReplace: true"
	setFile   = "manykv/templates/statefulset.yaml"
)

// upgradeCommands returns the `helm upgrade` commands of a text that set values, in blocks or within sentences.
func upgradeCommands(text string) []string {
	const inBlock, inSentence = `helm (-n \S+ )?upgrade [^#\n` + "`]*--set[^#\\n`]*", "helm upgrade` with `--set[^`]*"
	return regexp.MustCompile(inBlock+"|"+inSentence).FindAllString(strings.ReplaceAll(text, "\\\n", ""), -1)
}

// upgrade returns the values that a command leaves a release with. It parses and merges them with Helm's functions, as
// `helm upgrade` does. set has only the values of the command.
func upgrade(t *testing.T, before, command string) (after string, set values) {
	t.Helper()
	words := strings.Fields(command)
	set, merged := values{}, values{}
	for i, word := range words[:len(words)-1] {
		if word != "--set" {
			continue
		}
		for _, into := range []values{set, merged} {
			if err := strvals.ParseInto(words[i+1], into); err != nil {
				t.Fatalf("%s: %v", command, err)
			}
		}
	}
	if slices.Contains(words, "--reset-then-reuse-values") {
		merged = chartutil.CoalesceTables(merged, decode[values](t, before))
	}
	text, err := yaml.Marshal(merged)
	if err != nil {
		t.Fatal(err)
	}
	return string(text), set
}

func statefulSetOf(t *testing.T, given string) appsv1.StatefulSetSpec {
	t.Helper()
	return decode[appsv1.StatefulSet](t, mustRender(t, given)[setFile]).Spec
}

func TestPrintedUpgradesKeepOtherValues(t *testing.T) {
	pages, err := filepath.Glob(repository + "docs/*.md")
	if err != nil {
		t.Fatal(err)
	}
	commands := upgradeCommands(mustRender(t, installed)[notes])
	if len(commands) == 0 {
		t.Error("the notes have no upgrade")
	}
	for _, page := range append(pages, repository+"README.md") {
		commands = append(commands, upgradeCommands(read(t, page))...)
	}
	scales := false
	for _, command := range commands {
		after, set := upgrade(t, installed, command)
		got := statefulSetOf(t, after)
		if image := got.Template.Spec.Containers[0].Image; !strings.HasPrefix(image, "registry.example/own:") || set["image"] == nil && !strings.HasSuffix(image, ":own") {
			t.Errorf("%s: changes the image to %s", command, image)
		}
		want, changes := set["replicas"].(int64)
		if !changes {
			want = 7
		}
		if int64(*got.Replicas) != want {
			t.Errorf("%s: got %d pods, want %d", command, *got.Replicas, want)
		}
		scales = scales || changes
	}
	if !scales {
		t.Error("the manual has no command that scales")
	}
}

func TestNotesResumeAPausedRelease(t *testing.T) {
	paused, _ := upgrade(t, installed, "helm upgrade --reset-then-reuse-values --set replicas=0")
	text := mustRender(t, paused)[notes]
	if number := regexp.MustCompile(`replicas=\d+`).FindString(text); number != "" {
		t.Errorf("the notes say %s, but cannot know how many pods there were", number)
	}
	commands := upgradeCommands(text)
	if len(commands) != 1 || !strings.HasPrefix(commands[0], "helm -n stores upgrade kv CHART ") {
		t.Fatalf("got the commands %q, want one for this release", commands)
	}
	resumed, _ := upgrade(t, paused, strings.Replace(commands[0], "COUNT", "7", 1))
	want := statefulSetOf(t, installed)
	if got := statefulSetOf(t, resumed); !reflect.DeepEqual(got, want) {
		t.Errorf("%s: got\n%+v\nwant\n%+v", commands[0], got, want)
	}
	selector, err := labels.Parse(find(t, `kubectl -n stores get pvc -l (\S+)`, text))
	if err != nil || !selector.Matches(labels.Set(want.Selector.MatchLabels)) { // claims get these labels
		t.Errorf("the selector %v does not match the claims: %v", selector, err)
	}
}

// TestTheManualUninstallsHooks: `helm uninstall` does not delete them.
func TestTheManualUninstallsHooks(t *testing.T) {
	rendered, err := render("manykv", "default", labelledPods)
	if err != nil {
		t.Fatal(err)
	}
	var hooks []string
	for _, document := range documents(manifests(rendered)) {
		if o := decode[metav1.PartialObjectMetadata](t, document); o.Annotations["helm.sh/hook"] != "" {
			hooks = append(hooks, strings.ToLower(o.Kind)+" "+o.Name)
		}
	}
	deleted := find(t, `helm uninstall manykv\nkubectl delete (\S+ \S+)`, read(t, manual))
	if !slices.Equal(hooks, []string{deleted}) {
		t.Errorf("the manual deletes %s, want %q", deleted, hooks)
	}
}

// TestOnlyTheWorkingDirectoryBlocksADrain: `kubectl drain` refuses pods with an emptyDir, and the manual names only this one.
func TestOnlyTheWorkingDirectoryBlocksADrain(t *testing.T) {
	for claim, want := range map[string][]string{`""`: {"commands/work"}, "files": nil} {
		var got []string
		given := "backup: {enabled: true, follow: {enabled: true}, target: 's3://b/d/'}\ncommands: {enabled: true, persistentVolumeClaim: " + claim + "}"
		for _, pod := range podsOf(t, manifests(mustRender(t, given))) {
			for _, v := range pod.Volumes {
				if v.EmptyDir != nil {
					got = append(got, pod.Containers[0].Name+"/"+v.Name)
				}
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("with the claim %s: got the emptyDirs %q, want %q", claim, got, want)
		}
	}
}

// TestNotesOfPods keeps a file in step with the notes: `make test-pods` runs the commands in it.
func TestNotesOfPods(t *testing.T) {
	const file = repository + "jepsen/pods/testdata/notes.txt"
	rendered, err := render("manykv", "default", "commands: {enabled: true}")
	if err != nil {
		t.Fatal(err)
	}
	if got, err := os.ReadFile(file); err != nil || string(got) != rendered[notes] {
		differs(t, file, rendered[notes])
	}
}

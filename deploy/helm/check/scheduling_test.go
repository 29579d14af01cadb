package check

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
)

const (
	productionValues = chartDir + "/values-production.yaml"
	evictionWarning  = "regardless of the disruption budget"
)

// separatesNodes reports whether a term of an anti-affinity keeps the nodes, and no other pods, on different hosts.
func separatesNodes(t *testing.T, term corev1.PodAffinityTerm, pods []corev1.PodTemplateSpec) bool {
	t.Helper()
	selector, err := metav1.LabelSelectorAsSelector(term.LabelSelector)
	if err != nil {
		t.Fatal(err)
	}
	for _, pod := range pods {
		if selector.Matches(labels.Set(pod.Labels)) != (pod.Labels[component] == "node") {
			return false
		}
	}
	return term.TopologyKey == corev1.LabelHostname
}

// TestNodesPreferSeparateHosts: the scheduler ignores the spread constraints on machines without a zone label.
func TestNodesPreferSeparateHosts(t *testing.T) {
	for _, given := range []string{
		"",
		"affinity: null",
		"topologySpreadConstraints: [{topologyKey: rack, maxSkew: 1, whenUnsatisfiable: ScheduleAnyway}]",
		"affinity: {nodeAffinity: {preferredDuringSchedulingIgnoredDuringExecution: [{weight: 1, preference: {}}]}}",
		"affinity: {podAntiAffinity: {preferredDuringSchedulingIgnoredDuringExecution: [{weight: 5, podAffinityTerm: {topologyKey: rack}}]}}",
		labelledPods,
	} {
		pods := templatesOf(t, manifests(mustRender(t, given)))
		got := statefulSetOf(t, given).Template.Spec.Affinity
		if got == nil || got.PodAntiAffinity == nil {
			t.Fatalf("%q: the nodes have no anti-affinity", given)
		}
		preferred := &got.PodAntiAffinity.PreferredDuringSchedulingIgnoredDuringExecution
		terms := len(*preferred)
		*preferred = slices.DeleteFunc(*preferred, func(p corev1.WeightedPodAffinityTerm) bool {
			return p.Weight == 100 && separatesNodes(t, p.PodAffinityTerm, pods)
		})
		if len(*preferred) != terms-1 {
			t.Errorf("%q: %d terms separate the nodes, want 1", given, terms-len(*preferred))
		}

		// The rest must be the user's. In particular, the chart requires nothing, so that one machine is enough.
		want := decode[struct{ Affinity corev1.Affinity }](t, given).Affinity
		if want.PodAntiAffinity == nil {
			want.PodAntiAffinity = new(corev1.PodAntiAffinity)
		}
		if got.String() != want.String() {
			t.Errorf("%q: the other rules are %v, want %v", given, got, &want)
		}
	}
}

func TestProductionValues(t *testing.T) {
	given := read(t, productionValues)
	rendered := mustRender(t, given)
	conforms(t, manifests(rendered))
	if strings.Contains(rendered[notes], "WARNING") {
		t.Errorf("the notes warn:\n%s", rendered[notes])
	}
	node := statefulSetOf(t, given).Template.Spec
	if r := node.Containers[0].Resources; r.Limits.Memory().IsZero() || !r.Requests.Memory().Equal(*r.Limits.Memory()) {
		t.Errorf("a node requests %v of memory, want its limit of %v", r.Requests.Memory(), r.Limits.Memory())
	}
	required := node.Affinity.PodAntiAffinity.RequiredDuringSchedulingIgnoredDuringExecution
	if len(required) != 1 || !separatesNodes(t, required[0], templatesOf(t, manifests(rendered))) {
		t.Errorf("the nodes require %v, want separate hosts", required)
	}
}

func TestNotesWarnOfEviction(t *testing.T) {
	for given, want := range map[string]bool{
		"":                                     true,
		"resources: {requests: {memory: 1Gi}}": false,
		"resources: {requests: {memory: 1G}}":  true,
		"resources: {requests: null}":          false, // Kubernetes then requests the limit
		"resources: {limits: null}":            true,
		"resources: null":                      true,

		"resources: {requests: {memory: 1024Mi}}":                       false,
		"resources: {requests: {memory: 1073741824}}":                   false,
		"resources: {requests: {memory: 1Gi}, limits: {memory: 1.5Gi}}": true,
		"resources: {limits: null}\nsettings: {memory: 512MiB}":         false,
		"resources: {limits: null}\nsettings: {memory: 2GiB}":           true,
		"settings: {memory: 512MiB}":                                    true, // the page cache fills the rest
	} {
		if got := strings.Contains(mustRender(t, given)[notes], evictionWarning); got != want {
			t.Errorf("%q: the notes warn: %t, want %t", given, got, want)
		}
	}

	const large = "resources: {limits: {memory: 8Gi}}"
	command := find(t, `(helm .* --set resources\S+)`, mustRender(t, large)[notes])
	after, _ := upgrade(t, large, command)
	if got := statefulSetOf(t, after).Template.Spec.Containers[0].Resources.Requests.Memory().String(); got != "8Gi" {
		t.Errorf("%s: a node requests %s, want 8Gi", command, got)
	}
}

// TestUpgradeRequestsNoMore: a pod that no longer fits its machine would stay Pending, and the rollout with it.
func TestUpgradeRequestsNoMore(t *testing.T) {
	rendered, err := renderChart(releasedChart(t), "kv", "stores", "")
	if err != nil {
		t.Fatal(err)
	}
	released := podsOf(t, rendered[setFile])[0].Containers[0].Resources.Requests
	for name, got := range statefulSetOf(t, "").Template.Spec.Containers[0].Resources.Requests {
		if want := released[name]; got.Cmp(want) > 0 {
			t.Errorf("a node requests %v of %s, want at most the release's %v", &got, name, &want)
		}
	}
}

// TestResizingMemoryRestartsAContainer: processes read their memory limit only when they start.
func TestResizingMemoryRestartsAContainer(t *testing.T) {
	longRunning := []string{"commands", "follower", "node"}
	for version, want := range map[string][]string{
		"v1.25.0": nil, "v1.32.9-gke.1": nil, "v1.33.0-eks-1a2b3c": longRunning, kubeVersion: longRunning,
	} {
		rendered, err := renderFor(version, chartDir, "kv", "stores", labelledPods)
		if err != nil {
			t.Fatal(err)
		}
		var got []string
		for _, pod := range templatesOf(t, manifests(rendered)) {
			policy := pod.Spec.Containers[0].ResizePolicy
			if policy == nil {
				continue
			}
			got = append(got, pod.Labels[component])
			if !reflect.DeepEqual(policy, []corev1.ContainerResizePolicy{
				{ResourceName: corev1.ResourceCPU, RestartPolicy: corev1.NotRequired},
				{ResourceName: corev1.ResourceMemory, RestartPolicy: corev1.RestartContainer},
			}) {
				t.Errorf("%s: %s has the policy %v, want a restart only for memory", version, pod.Labels[component], policy)
			}
		}
		slices.Sort(got)
		if !slices.Equal(got, want) {
			t.Errorf("%s: %q have a resize policy, want %q", version, got, want)
		}
	}
}

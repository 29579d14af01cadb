package check

import (
	"os"
	"path/filepath"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/pod-security-admission/api"
	"k8s.io/pod-security-admission/policy"
)

// podsOf returns the pods that the objects of a stream make.
func podsOf(t *testing.T, stream string) (all []corev1.PodSpec) {
	t.Helper()
	for _, pod := range templatesOf(t, stream) {
		all = append(all, pod.Spec)
	}
	return all
}

// TestRestrictedNamespace: pods of the chart and of the examples pass the strictest of Kubernetes' security levels.
func TestRestrictedNamespace(t *testing.T) {
	judge, err := policy.NewEvaluator(policy.DefaultChecks(), nil)
	if err != nil {
		t.Fatal(err)
	}
	examples, err := filepath.Glob("../../kubernetes/examples/*.yaml")
	if err != nil || len(examples) == 0 {
		t.Fatalf("got examples %v, %v", examples, err)
	}
	streams := map[string]string{}
	for _, file := range examples {
		b, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		streams[file] = string(b)
	}
	for _, given := range []string{"", "tls: {mode: certManager, certManager: {gossipKeySecret: gossip}}", "backup: {enabled: true, target: s3://b/, follow: {enabled: true}}"} {
		rendered, err := render("kv", "stores", given)
		if err != nil {
			t.Fatal(err)
		}
		streams["values: "+given] = manifests(rendered)
	}
	restricted := api.LevelVersion{Level: api.LevelRestricted, Version: api.LatestVersion()}
	for name, stream := range streams {
		pods := podsOf(t, stream)
		if len(pods) == 0 {
			t.Errorf("%s: no pods", name)
		}
		for _, pod := range pods {
			if said := policy.AggregateCheckResults(judge.EvaluatePod(restricted, &metav1.ObjectMeta{}, &pod)); !said.Allowed {
				t.Errorf("%s: %s: %s", name, pod.Containers[0].Name, said.ForbiddenDetail())
			}
		}
	}
}

// TestNamespaceWithAQuota, which wants to know all that a container may use: people say that of the nodes.
func TestNamespaceWithAQuota(t *testing.T) {
	rendered, err := render("kv", "stores", "resources: {limits: {cpu: 2}}\nbackup: {enabled: true, target: s3://b/, follow: {enabled: true}}")
	if err != nil {
		t.Fatal(err)
	}
	pods := podsOf(t, manifests(rendered))
	if len(pods) != 6 {
		t.Errorf("got %d pods, want those of the StatefulSet, the Job, both CronJobs, the follower and the test", len(pods))
	}
	for _, pod := range pods {
		for _, c := range append(pod.InitContainers, pod.Containers...) {
			for _, needs := range []corev1.ResourceList{requestsOf(c), c.Resources.Limits} {
				if needs.Cpu().IsZero() || needs.Memory().IsZero() {
					t.Errorf("the container %s says %v, want cpu and memory", c.Name, needs)
				}
			}
		}
	}
}

// TestATrialFitsOnOneMachine: three pods on a machine with 2 CPUs and 4 GiB, beside what Kubernetes keeps for
// itself and the pods that run on every machine.
func TestATrialFitsOnOneMachine(t *testing.T) {
	rendered, err := render("kv", "stores", read(t, trialValues))
	if err != nil {
		t.Fatal(err)
	}
	requests := podsOf(t, rendered["manykv/templates/statefulset.yaml"])[0].Containers[0].Resources.Requests
	if cpu := 3 * requests.Cpu().MilliValue(); cpu == 0 || cpu > 1200 {
		t.Errorf("three pods request %d mCPU, and 1,200 are free", cpu)
	}
	if memory := 3 * requests.Memory().Value() >> 20; memory == 0 || memory > 1800 {
		t.Errorf("three pods request %d MiB, and 1,800 are free", memory)
	}
}

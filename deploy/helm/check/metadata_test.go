package check

import (
	"testing"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
)

const (
	component = "app.kubernetes.io/component"

	// labelledPods enables all seven kinds of pods, and sets what they share.
	labelledPods = `
backup: {enabled: true, target: s3://b/, follow: {enabled: true}}
commands: {enabled: true}
priorityClassName: high
podAnnotations: {owner: ann}
podLabels: {team: shop, apart: "yes", app.kubernetes.io/component: node}
affinity:
  podAntiAffinity:
    requiredDuringSchedulingIgnoredDuringExecution:
      - {topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {apart: "yes"}}}
`
)

// templatesOf returns the pods that the objects of a stream make, with their metadata.
func templatesOf(t *testing.T, stream string) (all []corev1.PodTemplateSpec) {
	t.Helper()
	type workload struct {
		Spec struct {
			Template    corev1.PodTemplateSpec
			JobTemplate batchv1.JobTemplateSpec
		}
	}
	for _, document := range documents(stream) {
		bare, spec := decode[corev1.PodTemplateSpec](t, document), decode[workload](t, document).Spec
		for _, pod := range []corev1.PodTemplateSpec{bare, spec.Template, spec.JobTemplate.Spec.Template} {
			if len(pod.Spec.Containers) > 0 {
				all = append(all, pod)
			}
		}
	}
	return all
}

func TestLabelsAnnotationsAndPriorityReachAllPods(t *testing.T) {
	stream := manifests(mustRender(t, labelledPods+"nodePodLabels: {tier: store}\nnodePodAnnotations: {scrape: 'true'}"))
	conforms(t, stream)
	pods := templatesOf(t, stream)
	if len(pods) != 7 {
		t.Errorf("got %d pods, want 7", len(pods))
	}
	for _, pod := range pods {
		name := pod.Spec.Containers[0].Name
		if pod.Labels["team"] != "shop" || pod.Annotations["owner"] != "ann" || pod.Spec.PriorityClassName != "high" {
			t.Errorf("%s has the labels %v, the annotations %v and the priority %q", name, pod.Labels, pod.Annotations, pod.Spec.PriorityClassName)
		}
		for what, has := range map[string]bool{
			"the nodes' component":           pod.Labels[component] == "node",
			"the label of the anti-affinity": pod.Labels["apart"] != "",
			"nodePodLabels":                  pod.Labels["tier"] != "",
			"nodePodAnnotations":             pod.Annotations["scrape"] != "",
		} {
			if isNode := name == "manykv"; has != isNode {
				t.Errorf("%s has %s: %t, want %t", name, what, has, isNode)
			}
		}
	}
}

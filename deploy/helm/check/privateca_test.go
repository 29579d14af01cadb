package check

import (
	"reflect"
	"slices"
	"testing"

	corev1 "k8s.io/api/core/v1"
)

// TestPrivateCA: every pod that connects to other servers gets the certificate, but no other key, where the program reads it.
func TestPrivateCA(t *testing.T) {
	dir := find(t, `const privateDir = "(.+)"`, read(t, repository+"internal/host/publicca/publicca.go"))
	name := corev1.LocalObjectReference{Name: "corporate"}
	for given, want := range map[string]corev1.VolumeProjection{
		"privateCA: {secret: corporate}": {
			Secret: &corev1.SecretProjection{LocalObjectReference: name, Items: []corev1.KeyToPath{{Key: "ca.crt", Path: "private.crt"}}},
		},
		"privateCA: {configMap: corporate, key: bundle.pem}": {
			ConfigMap: &corev1.ConfigMapProjection{LocalObjectReference: name, Items: []corev1.KeyToPath{{Key: "bundle.pem", Path: "private.crt"}}},
		},
	} {
		stream := manifests(mustRender(t, labelledPods+given))
		conforms(t, stream)
		var got []string
		for _, pod := range templatesOf(t, stream) {
			mounts := pod.Spec.Containers[0].VolumeMounts
			i := slices.IndexFunc(mounts, func(m corev1.VolumeMount) bool { return m.MountPath == dir })
			if i >= 0 && slices.ContainsFunc(pod.Spec.Volumes, func(v corev1.Volume) bool {
				return v.Name == mounts[i].Name && reflect.DeepEqual(v.Projected.Sources, []corev1.VolumeProjection{want})
			}) {
				got = append(got, pod.Labels[component])
			}
		}
		slices.Sort(got)
		if want := []string{"backup", "commands", "follower", "node"}; !slices.Equal(got, want) {
			t.Errorf("%s: %q have the CA, want %q", given, got, want)
		}
	}
}

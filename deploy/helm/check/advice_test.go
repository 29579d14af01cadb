package check

import (
	"regexp"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
)

const (
	notes       = "manykv/templates/NOTES.txt"
	certManager = "tls: {mode: certManager, certManager: {gossipKeySecret: gossip}}"
)

// find returns the first group of a pattern's first match.
func find(t *testing.T, pattern, text string) string {
	t.Helper()
	found := regexp.MustCompile(pattern).FindStringSubmatch(text)
	if found == nil {
		t.Fatalf("nothing matches %s", pattern)
	}
	return found[1]
}

// TestFirstUserIsTheChartsClient: any other first user would lock out programs and backups.
func TestFirstUserIsTheChartsClient(t *testing.T) {
	const command = `user add (\w+) --role admin --bucket '\*'`
	for _, c := range []struct{ mode, values, user string }{
		{"generated", "", find(t, `const name = "(\w+)"`, read(t, repository+"cmd/internal/podcerts/podcerts.go"))},
		{"certManager", certManager, find(t, `manykv://kv-manykv/client/(\w+)`, manifests(mustRender(t, certManager)))},
	} {
		if got := find(t, command+" +# "+c.mode, read(t, manual)); got != c.user {
			t.Errorf("%s: the manual adds %s, want %s", c.mode, got, c.user)
		}
		if got := find(t, command, mustRender(t, c.values)[notes]); got != c.user {
			t.Errorf("%s: the notes add %s, want %s", c.mode, got, c.user)
		}
	}
}

func TestNotesSayThatFiveNodesNeedFiveReplicas(t *testing.T) {
	for given, want := range map[string]bool{
		"":                                     false,
		"replicas: 5":                          true,
		"replicas: 7\nsettings: {replicas: 4}": true,
		"replicas: 5\nsettings: {replicas: 5}": false,
	} {
		if got := strings.Contains(mustRender(t, given)[notes], "losing two nodes"); got != want {
			t.Errorf("%q: the notes warn: %t, want %t", given, got, want)
		}
	}
}

// TestPodsLeaveALostMachine: Kubernetes releases only pods that don't tolerate the manual's taint.
func TestPodsLeaveALostMachine(t *testing.T) {
	taint := find(t, `kubectl taint node MACHINE (\S+)=\w+:NoExecute`, read(t, manual))
	if taint != corev1.TaintNodeOutOfService {
		t.Errorf("the manual sets the taint %s, want %s", taint, corev1.TaintNodeOutOfService)
	}
	for _, pod := range podsOf(t, manifests(mustRender(t, labelledPods))) {
		for _, tolerated := range pod.Tolerations {
			if tolerated.Key == "" || tolerated.Key == taint {
				t.Errorf("%s tolerates %s", pod.Containers[0].Name, taint)
			}
		}
	}
}

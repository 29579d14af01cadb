//go:build linux

package pods

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/jepsen/testbed"
)

// TestUpgradeScript runs the manual's command on pods of the last release that stop at once, while clients that never
// retry open new connections. The tests in deploy/helm/check make the script fail.
func TestUpgradeScript(t *testing.T) {
	if *program == "" || !*upgrade {
		t.Skip("needs -pods and -upgrade")
	}
	manual, err := os.ReadFile("../../docs/kubernetes.md")
	testkit.Must(t, err)
	command := regexp.MustCompile(`\n(deploy/kubernetes/upgrade\.sh .*)`).FindSubmatch(manual)[1]
	at := slices.IndexFunc(testbed.Releases, func(release string) bool { return testbed.ReleaseNumber(release) == "1.2.0" })
	old, err := testbed.BuildRelease(t.Context(), testbed.Releases[at], t.TempDir(), "", false)
	testkit.Must(t, err)

	k := open(t, "testdata/chart.yaml", 20)
	t.Cleanup(k.end)
	k.certificates()
	k.install(old.Path)
	k.api.Scale(k.set.Metadata.Name, k.set.Spec.Replicas)
	k.startAll(old.String(), k.set.Spec.Replicas, 0)
	l := connect(k)
	l.start()
	stopGatewayCalls := l.callGateways(&k.proxy, newConnectionsOnly)
	before := slices.Clone(k.pods)
	t.Log(k.paste(string(command), "", (&upgradeTools{kubernetes: k, old: before}).answer))
	stopGatewayCalls()
	l.stop()
	l.check()
	for i, p := range k.pods {
		if p == before[i] {
			t.Errorf("%s was not replaced", p.name)
		}
	}
	if k.pinned != "" {
		t.Errorf("the Service still selects only %s", k.pinned)
	}
	k.stop(k.pods...)
}

// upgradeTools simulates the commands of kubectl and helm that the upgrade script uses.
type upgradeTools struct {
	*kubernetes
	old []*pod // the pods from before the upgrade
}

func (k *upgradeTools) answer(call toolCall) string {
	verb, object, last := call.Args[3], call.Args[4], call.Args[len(call.Args)-1]
	ordinal := slices.IndexFunc(k.pods, func(p *pod) bool { return p.name == strings.TrimPrefix(object, "pod/") })
	switch verb {
	case "upgrade":
		k.install(*program)
	case "get":
		return k.field(ordinal, last)
	case "patch":
		_, k.pinned, _ = strings.Cut(call.Args[slices.Index(call.Args, "-p")+1], `pod-name":"`)
		k.pinned = strings.TrimRight(k.pinned, `"}`)
		k.publish()
	case "delete":
		k.stop(k.pods[ordinal])
		k.start(ordinal)
		k.publish()
	case "exec":
		return k.exec(k.pods[ordinal], call.Args[slices.Index(call.Args, "/manykv")+1:]...)
	default:
		k.t.Fatalf("the test does not know the command %q", call.Args)
	}
	return ""
}

// field returns a field of the pod with an ordinal, or of the StatefulSet.
func (k *upgradeTools) field(ordinal int, path string) string {
	switch strings.TrimSuffix(path[strings.LastIndex(path, ".")+1:], "}") {
	case "name":
		return k.set.Metadata.Name
	case "replicas":
		return fmt.Sprint(k.set.Spec.Replicas)
	case "type":
		return "OnDelete"
	case "generation", "observedGeneration", "updateRevision":
		return "2"
	case "controller-revision-hash":
		if k.pods[ordinal] == k.old[ordinal] {
			return "1"
		}
		return "2"
	case "status":
		k.await(k.pods[ordinal])
		k.publish()
		return "True"
	}
	k.t.Fatalf("the test does not know the field %s", path)
	return ""
}

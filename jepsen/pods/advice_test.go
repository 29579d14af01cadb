//go:build linux

package pods

import (
	"net/http"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
)

// TestAdvice runs the commands that the guide, Helm's notes and `status` print for the nodes' pods.
func TestAdvice(t *testing.T) {
	if *program == "" {
		t.Skip("needs a program: `make test-pods`")
	}
	for _, file := range []string{"../../docs/kubernetes.md", "testdata/notes.txt"} {
		t.Run(file[strings.LastIndex(file, "/")+1:], func(t *testing.T) {
			k := startCluster(t)
			for _, args := range nodeCommands(t, file) {
				switch command := strings.Join(args, " "); {
				case strings.HasPrefix(command, "node replace"): // the guide shows it for pod 1
					k.replaceFirstPod(strings.Fields(strings.ReplaceAll(command, "manykv-1", "manykv-0")))
				case strings.HasPrefix(command, "shard replicas 5"): // the guide says to scale first
					k.scaleUpTo(5)
					k.exec(k.pods[0], args...)
				default:
					k.exec(k.pods[0], args...)
				}
			}
		})
	}
	t.Run("status", func(t *testing.T) {
		k := startCluster(t)
		old := k.pods[0].ip
		k.emptyFirstPod()
		var advice []string
		testkit.Eventually(t, func() string {
			status := k.run(k.pods[1], "status")
			<-status.ended
			advice = regexp.MustCompile(`\n    \S*manykv (node replace .*)`).FindStringSubmatch(status.out.String())
			if advice == nil {
				return "status does not say how to replace the node:\n" + status.out.String()
			}
			if strings.Contains(status.out.String(), old+":") {
				t.Errorf("status names the old address %s:\n%s", old, &status.out)
			}
			return ""
		})
		k.exec(k.pods[0], strings.Fields(advice[1])...)
		k.await(k.pods[0])
	})
}

func startCluster(t *testing.T) *kubernetes {
	k := open(t, "testdata/chart.yaml", 8)
	t.Cleanup(k.end)
	k.certificates()
	k.api.Scale(k.set.Metadata.Name, k.set.Spec.Replicas)
	k.startAll("the cluster", k.set.Spec.Replicas, 0)
	k.exec(k.pods[0], "status", "--wait", stepTimeout.String())
	return k
}

// nodeCommands returns the arguments of the commands that a file prints for pod 0, in their order.
func nodeCommands(t *testing.T, file string) (commands [][]string) {
	t.Helper()
	text, err := os.ReadFile(file)
	testkit.Must(t, err)
	pattern := regexp.MustCompile("kubectl (?:-n default )?exec manykv-0 -- /manykv ([^|#`\n]+)")
	for _, line := range pattern.FindAllStringSubmatch(string(text), -1) {
		commands = append(commands, strings.Fields(strings.ReplaceAll(line[1], "'", "")))
	}
	if len(commands) == 0 {
		t.Fatalf("%s has no commands", file)
	}
	return commands
}

// emptyFirstPod restarts pod 0 with an empty volume and a new address, and waits until the cluster has refused it.
func (k *kubernetes) emptyFirstPod() {
	k.loseVolumes([]int{0})
	k.until(k.pods[0], "/readyz", func(code int, text string) bool {
		return code != http.StatusOK && strings.Contains(text, "another data directory")
	})
}

// replaceFirstPod empties pod 0, and runs the command that replaces its node in that pod itself.
func (k *kubernetes) replaceFirstPod(args []string) {
	k.emptyFirstPod()
	k.exec(k.pods[0], args...)
	k.await(k.pods[0])
}

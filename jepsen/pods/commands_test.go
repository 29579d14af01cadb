//go:build linux

package pods

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
)

// TestCommands runs the manual's commands in the chart's pod for commands.
func TestCommands(t *testing.T) {
	if *program == "" {
		t.Skip("needs a program: `make test-pods`")
	}
	k := open(t, "testdata/chart.yaml", 6)
	t.Cleanup(k.end)
	k.certificates()
	k.api.Scale(k.set.Metadata.Name, k.set.Spec.Replicas)
	k.startAll("the cluster", k.set.Spec.Replicas, 0)
	o := one(t, k.objects, "Deployment")
	idle := k.begin(o, o.Spec.Template)
	image, err := os.ReadFile("../../deploy/Dockerfile")
	testkit.Must(t, err)
	idle.env = append(idle.env, regexp.MustCompile(`MANYKV_\w+=\S+`).FindAllString(string(image), -1)...) // they describe a node

	const pair = `{"key":"k","value":"precious"}`
	manual, err := os.ReadFile("../../docs/kubernetes.md")
	testkit.Must(t, err)
	typed := regexp.MustCompile(`(?m)^kubectl exec (?:-i )?deploy/`+o.Metadata.Name+` -- /manykv ([^<>#\n]+)`).FindAllStringSubmatch(string(manual), -1)
	var printed strings.Builder
	for _, line := range typed {
		cmd := idle.command(strings.Fields(line[1])...)
		cmd.Stdin = strings.NewReader(pair)
		cmd.Stdout = &printed
		cmd.Stderr = &printed
		testkit.Must(t, k.net.Do(idle.end, cmd.Start))
		if err := cmd.Wait(); err != nil {
			t.Fatalf("%s: %v\n%s", line[0], err, &printed)
		}
	}
	if !strings.Contains(printed.String(), pair) {
		t.Errorf("the commands printed\n%s\nwant an export of the imported pair", &printed)
	}
	if backups, _ := filepath.Glob(filepath.Join(idle.root, "work", "*.backup")); len(backups) != 1 {
		t.Errorf("got the backups %q in /work, want one", backups)
	}
	if len(idle.ended) > 0 {
		t.Fatalf("the pod has ended by itself:\n%s", &idle.out)
	}
	testkit.Must(t, idle.cmd.Process.Signal(syscall.SIGTERM))
	k.finish(idle)
	k.stop(k.pods...)
}

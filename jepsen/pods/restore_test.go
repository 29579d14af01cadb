//go:build linux

package pods

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/jepsen/testbed"
)

// TestRestore loses all nodes with their volumes. The chart forms a new cluster with the same name and certificates, whose
// CronJob runs before the restore does.
func TestRestore(t *testing.T) {
	if *program == "" {
		t.Skip("needs a program: `make test-pods`")
	}
	k := open(t, "testdata/chart.yaml", 12)
	t.Cleanup(k.end)
	k.certificates()
	replicas := k.set.Spec.Replicas
	k.api.Scale(k.set.Metadata.Name, replicas)
	k.startAll("the first cluster", replicas, 0)
	k.exec(k.pods[0], "set", "files", "k", "precious", "--create")
	k.backupJob("backup", "--keep=1")

	testkit.Must(t, testbed.Kill(k.processes()...))
	for _, p := range k.pods {
		k.ended(p)
		testkit.Must(t, os.RemoveAll(filepath.Join(p.root, "data")))
	}
	k.startAll("all volumes were lost", replicas, 0)
	time.Sleep(time.Until(time.Now().Truncate(time.Second).Add(time.Second))) // backups are named by the second
	k.backupJob("backup", "--keep=1")
	k.backupJob("restore")
	if got := k.exec(k.pods[0], "get", "files", "k"); strings.TrimSpace(got) != "precious" {
		t.Errorf("got %q after the restore, want the first cluster's value", got)
	}
	k.stop(k.pods...)
}

// backupJob runs the backup CronJob's pod with another command and other flags.
func (k *kubernetes) backupJob(command string, flags ...string) {
	k.t.Helper()
	o := k.objects[slices.IndexFunc(k.objects, func(o object) bool {
		return o.Kind == "CronJob" && o.Metadata.Name == k.set.Metadata.Name+"-backup"
	})]
	of := o.Spec.JobTemplate.Spec.Template
	of.Spec.Containers = slices.Clone(of.Spec.Containers)
	c := &of.Spec.Containers[0]
	kept := slices.DeleteFunc(slices.Clone(c.Args[1:]), func(arg string) bool {
		return strings.HasPrefix(arg, "--") && !strings.HasPrefix(arg, "--config")
	})
	c.Args = slices.Concat([]string{command}, kept, flags)
	k.finish(k.begin(o, of))
}

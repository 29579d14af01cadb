//go:build linux

package pods

import (
	"bytes"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/manykv/manykv/internal/testkit"
)

// job is a process in a pod that runs to its end.
type job struct {
	*pod
	cmd   *exec.Cmd
	out   bytes.Buffer
	ended chan error
}

// run starts the program in a pod, as `kubectl exec` does.
func (k *kubernetes) run(p *pod, args ...string) *job {
	k.t.Helper()
	j := &job{pod: p, cmd: p.command(args...), ended: make(chan error, 1)}
	j.cmd.SysProcAttr.Pdeathsig = syscall.SIGKILL
	j.cmd.Stdout, j.cmd.Stderr = &j.out, &j.out
	testkit.Must(k.t, k.net.Do(p.end, j.cmd.Start))
	go func() { j.ended <- j.cmd.Wait() }()
	return j
}

// exec runs the program in a pod and returns its output.
func (k *kubernetes) exec(p *pod, args ...string) string {
	k.t.Helper()
	j := k.run(p, args...)
	if err := <-j.ended; err != nil {
		k.t.Fatalf("%s: %v: %v\n%s", p.name, args, err, &j.out)
	}
	return j.out.String()
}

// begin starts the pod of a Job. Successive pods of a CronJob share their volume.
func (k *kubernetes) begin(o object, of template) *job {
	k.t.Helper()
	p := k.newPod(o.Metadata.Name, of)
	k.jobs = append(k.jobs, p)
	k.enforce()
	return k.run(p, p.args...)
}

// certificates runs the Job that creates the certificates.
func (k *kubernetes) certificates() {
	k.t.Helper()
	o := one(k.t, k.objects, "Job")
	k.finish(k.begin(o, o.Spec.Template))
}

// finish waits for the end of a Job's pod.
func (k *kubernetes) finish(j *job) {
	k.t.Helper()
	if err := <-j.ended; err != nil {
		k.t.Errorf("%s: %v\n%s", j.name, err, &j.out)
	}
	k.t.Logf("%s: %s", j.name, strings.TrimSpace(j.out.String()))
	k.remove(j)
}

func (k *kubernetes) remove(j *job) {
	k.disconnect(j.pod)
	k.jobs = slices.DeleteFunc(k.jobs, func(p *pod) bool { return p == j.pod })
}

// betweenDays is the real length of a day. It is shorter than a Job, so that Jobs overlap.
const betweenDays = 100 * time.Millisecond

// pass simulates days, in which CronJobs start as scheduled.
func (k *kubernetes) pass(days int) {
	k.t.Helper()
	running := make(map[string]*job)
	for minute := range days * 24 * 60 {
		at := time.Date(2026, time.January, 1, 0, minute, 0, 0, time.UTC)
		for _, o := range k.objects {
			if o.Kind == "CronJob" && due(o.Spec.Schedule, at) {
				running[o.Metadata.Name] = k.fire(o, running[o.Metadata.Name])
			}
		}
		if at.Hour() == 23 && at.Minute() == 59 {
			time.Sleep(betweenDays)
		}
	}
	for _, j := range running {
		k.finish(j)
	}
	made := running[k.set.Metadata.Name+"-backup"]
	k.t.Log(k.exec(made.pod, "backup", "/backups/", "--verify-only"))
}

// fire starts a CronJob's next Job. If the last one is still running, the concurrency policy decides.
func (k *kubernetes) fire(o object, last *job) *job {
	k.t.Helper()
	switch {
	case last == nil:
	case len(last.ended) > 0:
		k.finish(last)
		time.Sleep(time.Until(time.Now().Truncate(time.Second).Add(time.Second))) // backups are named by the second
	case o.Spec.ConcurrencyPolicy == "Forbid":
		return last
	case o.Spec.ConcurrencyPolicy == "Replace":
		testkit.Must(k.t, last.cmd.Process.Kill())
		<-last.ended
		k.t.Logf("%s: replaced while running", last.name)
		k.remove(last)
	default:
		k.t.Fatalf("%s: the test does not support the concurrency policy %q", o.Metadata.Name, o.Spec.ConcurrencyPolicy)
	}
	return k.begin(o, o.Spec.JobTemplate.Spec.Template)
}

// due reports whether a schedule of numbers and asterisks includes a minute.
func due(schedule string, at time.Time) bool {
	now := []int{at.Minute(), at.Hour(), at.Day(), int(at.Month()), int(at.Weekday())}
	fields := strings.Fields(schedule)
	for i, field := range fields {
		if field != "*" && field != fmt.Sprint(now[i]) {
			return false
		}
	}
	return len(fields) == len(now)
}

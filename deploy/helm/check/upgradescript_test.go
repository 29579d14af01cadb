package check

import (
	"bufio"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
)

const (
	upgradeShop = "deploy/kubernetes/upgrade.sh stores shop deploy/helm/manykv --set image.tag=new"

	// forwarders replaces programs with functions that send their arguments to the test, which is much faster than a process
	// for each call. The test replies with an exit code and the output.
	forwarders = `
forward() { local IFS=$'\t' code out; echo "$*" >&3; read -r code out <&4; printf %s "$out"; return "$code"; }
kubectl() { forward kubectl "$@"; }
helm() { forward helm "$@"; }
sleep() { forward sleep "$@"; }
export -f forward kubectl helm sleep
`
)

// fault answers a command in place of the simulation.
type fault func(s *simulation, args []string, script *os.Process) (out string, ok bool)

func refused(*simulation, []string, *os.Process) (string, bool) { return "", false }

func replyLost(s *simulation, args []string, _ *os.Process) (string, bool) {
	s.answer(args)
	return "", false
}

func signalled(sig syscall.Signal) fault {
	return func(s *simulation, args []string, script *os.Process) (string, bool) {
		if err := script.Signal(sig); err != nil {
			s.t.Fatal(err)
		}
		return s.answer(args)
	}
}

type result struct {
	code     int
	out      string
	commands []string // the calls of kubectl, helm and sleep
}

// run runs a command line in the repository's root. The keys of faults count the commands that it calls, from 0.
func (s *simulation) run(line string, faults map[int]fault) (r result) {
	s.t.Helper()
	calls, theirCalls, err := os.Pipe()
	if err != nil {
		s.t.Fatal(err)
	}
	defer calls.Close()
	theirReplies, replies, err := os.Pipe()
	if err != nil {
		s.t.Fatal(err)
	}
	defer replies.Close()
	if strings.HasPrefix(line, "deploy/") {
		line = "exec " + line // so that signals reach the script
	}
	for _, sig := range []os.Signal{syscall.SIGHUP, syscall.SIGINT} {
		if signal.Ignored(sig) { // as under nohup or in a background job; the script would inherit that, and Bash could not trap it
			signal.Notify(make(chan os.Signal, 1), sig)
		}
	}
	var out strings.Builder
	cmd := exec.CommandContext(s.t.Context(), "bash", "-c", forwarders+line)
	cmd.Dir, cmd.Stdout, cmd.Stderr, cmd.ExtraFiles = repository, &out, &out, []*os.File{theirCalls, theirReplies}
	err = cmd.Start()
	theirCalls.Close()
	theirReplies.Close()
	if err != nil {
		s.t.Fatal(err)
	}
	for lines := bufio.NewScanner(calls); lines.Scan(); {
		args := strings.Split(lines.Text(), "\t")
		text, ok := "", false
		if f := faults[len(r.commands)]; f != nil {
			text, ok = f(s, args, cmd.Process)
		} else {
			text, ok = s.answer(args)
		}
		r.commands = append(r.commands, strings.Join(args, " "))
		fmt.Fprintf(replies, "%d\t%s\n", map[bool]int{true: 0, false: 1}[ok], text)
	}
	_ = cmd.Wait() // the caller checks the exit code
	r.code, r.out = cmd.ProcessState.ExitCode(), out.String()
	return r
}

func simulateShop(t *testing.T, pods int) *simulation {
	t.Helper()
	return simulate(t, "stores", "shop", fmt.Sprintf("replicas: %d\nfoundingNodes: 1\nimage: {repository: registry.example/own, tag: old}", pods))
}

func (s *simulation) serviceIsRestored() {
	s.t.Helper()
	if _, want := s.render(); !maps.Equal(s.service.Spec.Selector, want.Spec.Selector) {
		s.t.Errorf("the Service selects %v, want %v", s.service.Spec.Selector, want.Spec.Selector)
	}
}

// upgrades runs a command line, after which each pod must have been replaced once, and have the image.
func (s *simulation) upgrades(line, image string) result {
	s.t.Helper()
	r := s.run(line, nil)
	if r.code != 0 || strings.Contains(r.out, "incomplete") {
		s.t.Fatalf("%s: exit code %d after\n%s\n%s", line, r.code, strings.Join(r.commands, "\n"), r.out)
	}
	s.serviceIsRestored()
	for i, p := range s.pods {
		if got := p.template.Spec.Containers[0].Image; got != image || !s.ready(i) {
			s.t.Errorf("%s has the image %s (ready: %t), want %s", s.podName(i), got, s.ready(i), image)
		}
	}
	if len(s.deleted) != len(s.pods) {
		s.t.Errorf("the pods %v were deleted, want each of %d once", s.deleted, len(s.pods))
	}
	if got := s.set.Spec.UpdateStrategy.Type; got != appsv1.RollingUpdateStatefulSetStrategyType {
		s.t.Errorf("the update strategy is %s, want RollingUpdate", got)
	}
	return r
}

func TestUpgradeScriptOfTheManual(t *testing.T) {
	line := find(t, `\n(deploy/kubernetes/upgrade\.sh .*)`, read(t, manual))
	for _, given := range []string{"", "replicas: 2\nfoundingNodes: 1", "updateStrategy: {rollingUpdate: {partition: 0}}"} {
		simulate(t, "default", "manykv", given).upgrades(line, "manykv:NEW_TAG")
	}
}

// TestUpgradeScriptFailsAtEachStep: the script restores the Service, and the command that it prints completes the upgrade.
func TestUpgradeScriptFailsAtEachStep(t *testing.T) {
	const image, lookups = "registry.example/own:new", 2 // the script's first commands only look for the release
	signals := []syscall.Signal{syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP}
	for _, pods := range []int{1, 3, 5} {
		for step, command := range simulateShop(t, pods).upgrades(upgradeShop, image).commands {
			faults := map[string]fault{"refused": refused}
			if !strings.Contains(command, " get ") { // a signal during a read has the effect of the read's failure
				sig := signals[step%len(signals)]
				faults["reply lost"], faults[sig.String()] = replyLost, signalled(sig)
			}
			for name, f := range faults {
				t.Run(fmt.Sprintf("%d pods/step %d/%s", pods, step, name), func(t *testing.T) {
					t.Parallel()
					s := simulateShop(t, pods)
					r := s.run(upgradeShop, map[int]fault{step: f})
					if r.code != 1 {
						t.Fatalf("%s: got exit code %d, want 1\n%s", command, r.code, r.out)
					}
					s.serviceIsRestored()
					if step >= lookups {
						find(t, `(helm -n stores rollback shop) `, r.out)
						s.upgrades(find(t, `To continue, run:\n +(.*)`, r.out), image)
					}
				})
			}
		}
	}
}

// firstDeletion returns the step at which the script deletes the first of three pods.
func firstDeletion(t *testing.T) int {
	t.Helper()
	return slices.IndexFunc(simulateShop(t, 3).run(upgradeShop, nil).commands, func(c string) bool { return strings.Contains(c, " delete ") })
}

func TestUpgradeScriptSaysHowToRestoreTheService(t *testing.T) {
	step := firstDeletion(t)
	s := simulateShop(t, 3)
	r := s.run(upgradeShop, map[int]fault{step: refused, step + 1: refused})
	if r.code != 1 || len(s.endpoints()) != 1 {
		t.Fatalf("got exit code %d and the endpoints %v, want 1 and one pod", r.code, s.endpoints())
	}
	s.run(find(t, `Restore it first:\n +(.*)`, r.out), nil)
	s.serviceIsRestored()
}

func TestUpgradeScriptIgnoresASecondInterrupt(t *testing.T) {
	step := firstDeletion(t)
	s := simulateShop(t, 3)
	r := s.run(upgradeShop, map[int]fault{step: signalled(syscall.SIGINT), step + 1: signalled(syscall.SIGINT)})
	s.serviceIsRestored()
	find(t, `(To continue)`, r.out)
}

func TestUpgradeScriptContinuesAfterItWasKilled(t *testing.T) {
	s := simulateShop(t, 3)
	s.run(upgradeShop, map[int]fault{firstDeletion(t): signalled(syscall.SIGKILL)})
	if got := s.service.Spec.Selector[appsv1.StatefulSetPodNameLabel]; got != "shop-manykv-0" {
		t.Fatalf("the Service selects the pod %q, want the first", got)
	}
	s.upgrades(upgradeShop, "registry.example/own:new")
}

func TestUpgradeScriptStopsAtAPodThatNeverStarts(t *testing.T) {
	s := simulateShop(t, 3)
	r := s.run(upgradeShop+",image.tag=broken", nil)
	if r.code != 1 || !slices.Equal(s.deleted, []int{2}) || !strings.Contains(r.out, "describe pod/shop-manykv-2") {
		t.Errorf("got exit code %d after deleting %v, want 1 after the last pod\n%s", r.code, s.deleted, r.out)
	}
	s.serviceIsRestored()
}

func TestUpgradeScriptRefuses(t *testing.T) {
	for _, c := range []struct {
		line      string
		pods      int
		unhealthy bool
		code      int
		says      string
	}{
		{line: "deploy/kubernetes/upgrade.sh shop deploy/helm/manykv --set image.tag=new", pods: 3, code: 2, says: "usage:"},
		{line: upgradeShop + " --kube-context other", pods: 3, code: 2, says: "not to kubectl"},
		{line: upgradeShop + " -n other", pods: 3, code: 2, says: "not to kubectl"},
		{line: strings.Replace(upgradeShop, "shop", "other", 1), pods: 3, code: 1, says: "no manykv release called other"},
		{line: upgradeShop + " --dry-run", pods: 3, code: 1, says: "has not changed"},
		{line: upgradeShop, pods: 0, code: 1, says: "no pods"},
		{line: upgradeShop, pods: 3, unhealthy: true, code: 1, says: "incomplete"},
	} {
		s := simulateShop(t, c.pods)
		if c.unhealthy {
			s.pods[1].broken = true
		}
		r := s.run(c.line, nil)
		if r.code != c.code || !strings.Contains(r.out, c.says) || s.set.Generation != 1 || s.deleted != nil {
			t.Errorf("%s: got exit code %d, generation %d, the deleted pods %v and\n%s\nwant %d, no change and %q", c.line, r.code, s.set.Generation, s.deleted, r.out, c.code, c.says)
		}
		s.serviceIsRestored()
	}
}

package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"syscall"
)

// jobEnv holds a job as JSON, and makes this program run it instead of a benchmark.
const jobEnv = "MANYKV_BENCH_JOB"

// job is work that needs a process of its own, because it has its own scheduling policy. One field is set.
// The process prints its results as JSON.
type job struct {
	Image   *imageJob
	Service *serviceJob
	Bulk    *bulkJob
	Quota   *quotaJob
}

func runJob(ctx context.Context, text string) error {
	var j job
	if err := json.Unmarshal([]byte(text), &j); err != nil {
		return fmt.Errorf("%s: %w", jobEnv, err)
	}
	switch {
	case j.Image != nil:
		return j.Image.run(ctx)
	case j.Service != nil:
		return j.Service.run(ctx)
	case j.Bulk != nil:
		return j.Bulk.run(ctx)
	case j.Quota != nil:
		return j.Quota.run(ctx)
	}
	return fmt.Errorf("%s is %s, want a job", jobEnv, text)
}

// policy is a scheduling policy, as arguments of chrt(1).
type policy []string

var (
	realTimePolicy = policy{"--rr", "1"}
	normalPolicy   = policy{"--other", "0"}
	idlePolicy     = policy{"--idle", "0"}
)

// command returns a command that runs with the policy. It dies with this process, and does not get a terminal's Ctrl-C.
func (p policy) command(ctx context.Context, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "chrt", slices.Concat(p, args)...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	return cmd
}

// jobProcess is a running job.
type jobProcess struct {
	cmd *exec.Cmd
	out *json.Decoder
}

// startJob starts a job. The caller must call kill.
func startJob(ctx context.Context, p policy, j job) (*jobProcess, error) {
	text, err := json.Marshal(j)
	if err != nil {
		return nil, err
	}
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	cmd := p.command(ctx, self)
	cmd.Env, cmd.Stderr = append(os.Environ(), jobEnv+"="+string(text)), os.Stderr
	if j.Image != nil {
		cmd.SysProcAttr.Unshareflags = syscall.CLONE_NEWNS // see disk.ServeImage
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	return &jobProcess{cmd, json.NewDecoder(out)}, cmd.Start()
}

// kill ends the job and waits for its process.
func (p *jobProcess) kill() {
	_ = p.cmd.Process.Kill() // it may have ended
	_ = p.cmd.Wait()         // a job prints its own errors
}

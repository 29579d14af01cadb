//go:build linux

package testbed

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/manykv/manykv/internal/freeport"
)

// Follower is `manykv backup --follow` and the commands that read its archive. It has the clients' network, and the
// machine's disk and clock. Only one goroutine at a time may use it, except for Note.
type Follower struct {
	program string
	config  string // the path of its client.toml
	place   string
	env     []string
	log     *os.File

	process *Process // nil while it is stopped
	logged  int64    // the size of the log when the process was started
	server  *Process // the S3 server, or nil
}

// NewFollower prepares a backup process. Its archive is a directory, unless s3Server is the path of versitygw.
func (c *Cluster) NewFollower(ctx context.Context, s3Server string) (_ *Follower, err error) {
	s := c.setup
	f := &Follower{program: s.Program.Path, config: filepath.Join(s.Dir, "follower.toml"), place: filepath.Join(s.Dir, "archive") + "/"}
	// The user's own settings must not lead the commands to another server.
	f.env = slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "AWS_") })
	f.env = append(f.env, s.Env...)
	if err := c.WriteClientConfig(f.config); err != nil {
		return nil, err
	}
	if f.log, err = os.OpenFile(filepath.Join(s.Dir, "follower.log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644); err != nil {
		return nil, err
	}
	c.logs = append(c.logs, f.log)
	c.follower = f
	if s3Server == "" {
		return f, nil
	}
	return f, f.startServer(ctx, s3Server)
}

// startServer starts versitygw on loopback, and moves the archive there.
func (f *Follower) startServer(ctx context.Context, program string) error {
	dir := f.place
	if err := os.MkdirAll(filepath.Join(dir, "backups"), 0o700); err != nil {
		return err
	}
	addrs, err := freeport.Addrs(1)
	if err != nil {
		return err
	}
	f.place = "s3://backups/jepsen/"
	f.env = append(f.env, "AWS_ENDPOINT_URL=http://"+addrs[0], "AWS_ACCESS_KEY_ID=id", "AWS_SECRET_ACCESS_KEY=secret",
		"AWS_CONFIG_FILE=none", "AWS_SHARED_CREDENTIALS_FILE=none", "AWS_EC2_METADATA_DISABLED=true")
	cmd := exec.Command(program, "--port", addrs[0], "--quiet", "posix", dir)
	cmd.Env = append(slices.Clone(f.env), "ROOT_ACCESS_KEY=id", "ROOT_SECRET_KEY=secret")
	cmd.Stderr = f.log
	server := &Process{Name: "s3", Command: func() *exec.Cmd { return cmd }}
	if err := server.Start(); err != nil {
		return err
	}
	f.server = server
	ctx, cancel := context.WithTimeout(ctx, CatchUpTime)
	defer cancel()
	return Poll(ctx, func() error {
		conn, err := net.Dial("tcp", addrs[0])
		if err != nil {
			return errors.Join(err, server.Deaths())
		}
		return conn.Close()
	})
}

// Note adds a line to the backup process's log.
func (f *Follower) Note(format string, args ...any) {
	fmt.Fprintf(f.log, "%s TEST: %s\n", time.Now().UTC().Format("2006-01-02T15:04:05.000Z"), fmt.Sprintf(format, args...))
}

// Log returns the messages of all backup processes so far, and the notes.
func (f *Follower) Log() (string, error) {
	text, err := os.ReadFile(f.log.Name())
	return string(text), err
}

// HasOpenGap reports whether the log says that the archive waits for a backup: its first, or one that closes a gap.
func (f *Follower) HasOpenGap() bool {
	log, _ := f.Log() // the final check reports this error
	opened := max(strings.LastIndex(log, " beginning an archive "), strings.LastIndex(log, " gap after "))
	return opened > strings.LastIndex(log, " every moment from ")
}

// Start starts the backup process, which must be stopped.
func (f *Follower) Start(interval time.Duration) error {
	f.Note("starting with --interval %v", interval)
	info, err := f.log.Stat()
	if err != nil {
		return err
	}
	cmd := exec.Command(f.program, "backup", f.place, "--follow", "--interval", interval.String(), "--config", f.config)
	cmd.Env = f.env
	cmd.Stdout, cmd.Stderr = f.log, f.log
	process := &Process{Name: "follower", Command: func() *exec.Cmd { return cmd }}
	if err := process.Start(); err != nil {
		return err
	}
	f.process, f.logged = process, info.Size()
	return nil
}

// Running reports whether the backup process has been started, and has not exited.
func (f *Follower) Running() bool { return f.process != nil && !f.process.Gone(0) }

// Stop ends the backup process with SIGKILL or SIGTERM. It returns an error if the backup process has exited by itself or fails
// to stop, unless it was still connecting: like any command, it gives up if the cluster is unavailable then.
func (f *Follower) Stop(kill bool) (err error) {
	if f.process == nil {
		return nil
	}
	if kill {
		f.Note("SIGKILL")
		err = Kill(f.process)
	} else {
		f.Note("SIGTERM")
		err = f.process.Stop(StopTime)
	}
	err = errors.Join(err, f.process.Deaths())
	f.process = nil
	if err == nil {
		return nil
	}
	log, failure := os.ReadFile(f.log.Name())
	if failure != nil {
		return errors.Join(err, failure)
	}
	said := string(log[f.logged:])
	following := strings.Contains(said, "beginning an archive") || strings.Contains(said, "continuing the archive")
	if !following && (strings.Contains(said, "unavailable") || strings.Contains(said, "interrupted")) {
		return nil
	}
	const maxQuoted = 1000
	return fmt.Errorf("%w; its log ends with: %s", err, said[max(0, len(said)-maxQuoted):])
}

// Run runs `manykv COMMAND PLACE ARGS`, and returns its output. An error includes its messages.
func (f *Follower) Run(ctx context.Context, command string, args ...string) ([]byte, error) {
	cmd := exec.CommandContext(ctx, f.program, append([]string{command, f.place, "--config", f.config}, args...)...)
	cmd.Env = f.env
	var messages bytes.Buffer
	cmd.Stderr = &messages
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("manykv %s %s: %w: %s", command, strings.Join(args, " "), err, bytes.TrimSpace(messages.Bytes()))
	}
	return out, nil
}

func (f *Follower) close() (err error) {
	for _, p := range []*Process{f.process, f.server} {
		if p != nil {
			err = errors.Join(err, Kill(p))
		}
	}
	return err
}

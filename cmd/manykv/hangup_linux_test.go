package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/manykv/manykv/cmd/internal/server"
	"github.com/manykv/manykv/internal/testkit"
)

// inTerminal starts a command in its own terminal. closing closes the terminal, as the
// system does when a window is closed or a connection is lost.
func (s *site) inTerminal(args ...string) (p *process, closing func()) {
	s.t.Helper()
	master, err := os.OpenFile("/dev/ptmx", os.O_RDWR|syscall.O_NOCTTY, 0)
	if err != nil {
		s.t.Skip("no terminals here: ", err)
	}
	s.t.Cleanup(func() { _ = master.Close() }) // closed already, or the test has failed
	raw, err := master.SyscallConn()
	if err != nil {
		s.t.Fatal(err)
	}
	number := 0
	if control := raw.Control(func(fd uintptr) {
		if number, err = unix.IoctlGetInt(int(fd), unix.TIOCGPTN); err == nil {
			err = unix.IoctlSetPointerInt(int(fd), unix.TIOCSPTLCK, 0)
		}
	}); control != nil || err != nil {
		s.t.Fatal(control, err)
	}
	terminal, err := os.OpenFile(fmt.Sprint("/dev/pts/", number), os.O_RDWR|syscall.O_NOCTTY, 0)
	if err != nil {
		s.t.Fatal(err)
	}
	defer func() { _ = terminal.Close() }() // the process has its own
	cmd := s.command(context.Background(), args...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = terminal, terminal, terminal
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
	p = s.start(cmd)
	shown := make(chan struct{})
	go func() {
		defer close(shown)
		_, _ = io.Copy(&p.out, master) // until the terminal is closed
	}()
	return p, func() {
		defer func() { <-shown }()
		if err := master.Close(); err != nil {
			s.t.Error(err)
		}
	}
}

// TestHangupOfWhatServes: SIGHUP reloads certificates, and closing the terminal stops the
// node gracefully.
func TestHangupOfWhatServes(t *testing.T) {
	if testing.Short() {
		t.Skip("starts real processes")
	}
	t.Parallel()
	guest := inRepository("wasi/web/testdata/application.wasm")
	s := &site{t: t, dir: t.TempDir()}
	s.lone()
	server := s.background("server", "--config", "n1.toml")
	server.says("node started")
	server.signal(syscall.SIGHUP)
	server.says(`msg="certificate files unchanged"`)
	server.says("n1.crt until=")
	s.must("", "cert", "renew", "--dir", "certs")
	server.signal(syscall.SIGHUP)
	server.says(`msg="certificates renewed"`)

	serving := s.background("wasm", "serve", guest, "--config", "client.toml", "--bucket-map", "=guest", "--create", "--listen", "127.0.0.1:0")
	serving.says("msg=serving")
	serving.signal(syscall.SIGHUP)
	serving.says(`msg="certificate files unchanged"`)
	s.must("", "cert", "renew", "--dir", "certs")
	serving.signal(syscall.SIGHUP)
	serving.says(`msg="certificates renewed"`)

	watching, closing := s.inTerminal("status", "--watch", "--config", "client.toml")
	watching.says("NODE")
	watching.signal(syscall.SIGHUP) // it has no certificates to reload
	if code := watching.wait(); code != 0 {
		t.Errorf("status --watch: exit code %d after SIGHUP, want 0", code)
	}
	closing()
	for _, p := range []*process{serving, server} {
		if code := p.ends(syscall.SIGTERM); code != 0 {
			t.Errorf("exit code %d after SIGTERM, want 0", code)
		}
	}

	attended, closing := s.inTerminal("server", "--config", "n1.toml")
	attended.says("node started")
	attended.signal(syscall.SIGHUP)
	attended.says(`msg="certificate files unchanged"`)
	closing()
	if code := attended.wait(); code != 0 {
		t.Errorf("exit code %d after its terminal was closed, want 0", code)
	}
}

// TestUpEndsWithItsTerminal: and its nodes stop gracefully.
func TestUpEndsWithItsTerminal(t *testing.T) {
	if testing.Short() {
		t.Skip("starts real processes")
	}
	t.Parallel()
	s := &site{t: t, dir: t.TempDir()}
	up, closing := s.inTerminal("up", "--nodes", "1", "--port", strconv.Itoa(takePorts(t, 1)))
	up.says("The cluster is ready.")
	node := s.pid("n1")
	closed := time.Now()
	closing()
	if code := up.wait(); code != 0 {
		t.Errorf("exit code %d, want 0", code)
	}
	gone(t, node)
	want := `msg="node stopped"`
	if time.Since(closed) >= server.StopTimeout { // 'up' waits no longer for a slow disk
		want = `msg="node stopping"`
	}
	log, err := os.ReadFile(filepath.Join(s.dir, defaultDir, "n1.log"))
	if err != nil || !strings.Contains(string(log), want) {
		t.Errorf("the node was not stopped but killed: %v\n%s", err, log)
	}
}

// TestNohupKeepsUpRunning after SIGHUP.
func TestNohupKeepsUpRunning(t *testing.T) {
	if testing.Short() {
		t.Skip("starts real processes")
	}
	t.Parallel()
	s := &site{t: t, dir: t.TempDir()}
	nohup, err := exec.LookPath("nohup")
	testkit.Must(t, err)
	cmd := s.command(context.Background(), "up", "--nodes", "1", "--port", strconv.Itoa(takePorts(t, 1)))
	cmd.Args = append([]string{"nohup", cmd.Path}, cmd.Args[1:]...)
	cmd.Path = nohup
	up := s.start(cmd)
	up.says("The cluster is ready.")
	up.signal(syscall.SIGHUP)
	s.must("", "status", "--wait", testkit.Limit.String())
	if code := up.ends(syscall.SIGTERM); code != 0 {
		t.Errorf("exit code %d, want 0", code)
	}
}

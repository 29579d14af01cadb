package local

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/pelletier/go-toml/v2"

	"github.com/manykv/manykv/cmd/internal/server"
	"github.com/manykv/manykv/coordinator/fault"
	"github.com/manykv/manykv/internal/host/filelock"
	"github.com/manykv/manykv/internal/textfile"
)

const (
	// tailLines and tailBytes limit how much lastWords returns of a dead node's log.
	tailLines = 10
	tailBytes = 8 << 10
)

// node is a node that runs in its own process.
type node struct {
	name    string
	addr    string
	config  string // configuration file
	data    string // directory
	log     string // file
	pidFile string

	cmd      *exec.Cmd
	faults   *fault.Child  // nil if the node's settings rule faults out
	paused   bool          // set if a fault has frozen the process
	killed   bool          // set if a fault has killed the process
	logStart int64         // offset in log at which this process's output begins
	exited   chan struct{} // closed once the process is gone
	err      error         // exit error; valid after exited is closed
}

func newNode(dir string, pl *plan, i int) *node {
	at := func(suffix string) string { return filepath.Join(dir, nodeName(i)+suffix) }
	return &node{
		name: nodeName(i), addr: pl.addr(i),
		config: at(".toml"), data: at(""), log: at(".log"), pidFile: at(".pid"),
		exited: make(chan struct{}),
	}
}

// launch says how nodes are started.
type launch struct {
	binary    string
	environ   []string
	faults    *fault.Injector
	scheduled bool // with --faults, which all nodes must accept
}

// start starts the node, and sends it on ended when its process exits. On Linux the node dies with
// the calling thread, which must outlive it.
func (n *node) start(l launch, ended chan<- *node) error {
	log, err := os.OpenFile(n.log, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600) // its audit lines name prefixes of keys
	if err != nil {
		return err
	}
	defer func() { _ = log.Close() }() // the process has its own descriptor
	if n.logStart, err = log.Seek(0, io.SeekEnd); err != nil {
		return err
	}
	n.cmd = exec.Command(l.binary, "server", "--config", n.config,
		"--pid-file", n.pidFile, // older configurations lack it
		"--founded-file", filepath.Join(n.data, "founded")) // whoever deletes all nodes' data here wants to start over
	n.cmd.Stdout, n.cmd.Stderr = log, log
	n.cmd.Env = append([]string{}, l.environ...) // nil would pass on the withheld variables
	n.cmd.SysProcAttr = childAttr()
	if l.scheduled || n.allowsFaults(l.environ) {
		err = n.startWithFaults(l.faults)
	} else {
		err = n.cmd.Start()
	}
	if err != nil {
		return fmt.Errorf("start node %s: %w", n.name, err)
	}
	go func() {
		n.err = n.cmd.Wait()
		close(n.exited)
		ended <- n
	}()
	return nil
}

// allowsFaults reports whether faults leave the node's settings as they are. They need TCP, at the planned address.
func (n *node) allowsFaults(environ []string) bool {
	var has struct{ Listen, Carrier string }
	text, err := textfile.Read(n.config)
	if err != nil || toml.Unmarshal(text, &has) != nil {
		return false // the node reports what is wrong with its file
	}
	return has.Listen == n.addr && has.Carrier != "quic" && !slices.Contains(environ, "MANYKV_CARRIER=quic")
}

// startWithFaults starts the process, whose standard input and output then carry the faults.
func (n *node) startWithFaults(faults *fault.Injector) error {
	n.cmd.Args = append(n.cmd.Args, "--"+server.FaultsFlag)
	n.cmd.Stdout = nil
	from, fromErr := n.cmd.StdoutPipe()
	to, toErr := n.cmd.StdinPipe()
	if err := errors.Join(fromErr, toErr); err != nil {
		return err
	}
	if err := n.cmd.Start(); err != nil {
		return err
	}
	n.faults = faults.Adopt(n.addr, from, to)
	return nil
}

// pid returns the process ID.
func (n *node) pid() int { return n.cmd.Process.Pid }

// running reports whether the process is running.
func (n *node) running() bool {
	select {
	case <-n.exited:
		return false
	default:
		return true
	}
}

// runsElsewhere reports whether another command runs the node, whose own process is not running: its data directory is
// locked. That of a copied cluster is not, even if the original uses the same ports.
func (n *node) runsElsewhere() bool {
	lock, err := os.Open(filepath.Join(n.data, "LOCK"))
	if err != nil {
		return false
	}
	defer func() { _ = lock.Close() }() // it was not written to
	return errors.Is(filelock.Shared(lock), filelock.ErrLocked)
}

// process returns the node's name and, if its pid file has it, the pid of the process that
// currently runs it.
func (n *node) process() string {
	pid, err := os.ReadFile(n.pidFile)
	if err != nil {
		return n.name
	}
	return fmt.Sprintf("%s (pid %s)", n.name, strings.TrimSpace(string(pid)))
}

// end describes how the process ended.
func (n *node) end() string {
	if n.err != nil {
		return n.err.Error()
	}
	return "exit status 0"
}

// forget removes the pid file that a killed process left, because the PID may be reused.
func (n *node) forget() error { return server.RemovePID(n.pidFile, n.pid()) }

// stop asks all nodes to stop, kills those that take longer than within, and waits
// until all have exited. It returns how many had to be killed.
func stop(nodes []*node, within time.Duration) (killed int, err error) {
	for _, n := range nodes {
		err = errors.Join(err, n.signal(syscall.SIGTERM))
	}
	waiting, cancel := context.WithTimeout(context.Background(), within)
	defer cancel()
	for _, n := range nodes {
		select {
		case <-n.exited:
		case <-waiting.Done():
		}
		if n.running() {
			killed++
			err = errors.Join(err, n.signal(syscall.SIGKILL))
		}
	}
	for _, n := range nodes {
		<-n.exited
		err = errors.Join(err, n.forget())
	}
	return killed, err
}

func (n *node) signal(s os.Signal) error {
	if err := n.cmd.Process.Signal(s); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return fmt.Errorf("signal node %s: %w", n.name, err)
	}
	return nil
}

// reason returns the last error that the process printed before it exited, or "" if there is none
// or the process was stopped or killed.
func (n *node) reason() string {
	if exit, ok := errors.AsType[*exec.ExitError](n.err); !ok || exit.ExitCode() < 0 { // a signal
		return ""
	}
	lines := n.lastWords()
	for i, line := range slices.Backward(lines) {
		if why, ok := strings.CutPrefix(line, "manykv: "); ok {
			return strings.Join(append([]string{why}, lines[i+1:]...), "\n  ")
		}
	}
	return ""
}

// lastWords returns the last lines of the process's log.
func (n *node) lastWords() []string {
	f, err := os.Open(n.log)
	if err != nil {
		return []string{err.Error()}
	}
	defer func() { _ = f.Close() }() // it was only read
	end, err := f.Seek(0, io.SeekEnd)
	if err != nil {
		return []string{err.Error()}
	}
	from := max(n.logStart, end-tailBytes)
	text, err := io.ReadAll(io.NewSectionReader(f, from, end-from))
	if err != nil {
		return []string{err.Error()}
	}
	var lines []string
	for line := range bytes.Lines(text) {
		lines = append(lines, strings.TrimRight(string(line), "\r\n"))
	}
	return lines[max(0, len(lines)-tailLines):]
}

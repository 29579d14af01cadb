package local

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"sync"
	"syscall"

	"github.com/manykv/manykv/internal/exitcode"
)

// `manykv fault` talks to `up`, never to a node. It uses a socket in the cluster's directory, so no address, certificate
// or context can lead it to another cluster.

const (
	socketFile = "up.sock"
	// maxSocketPath is the longest path of a socket that all systems accept.
	maxSocketPath = 100
)

// faultRequest is a command line of `manykv fault` that waits for the goroutine of Cluster.Run.
type faultRequest struct {
	args []string
	done chan error // buffered
}

// faultResponse answers a JSON array of arguments.
type faultResponse struct {
	Err     string
	Misused bool
}

// RequestFault makes the `up` that runs in a directory cause a fault, and waits until that is in force. args has its
// name and arguments.
func RequestFault(ctx context.Context, dir string, args []string) error {
	if _, err := findFault(args); err != nil {
		return err
	}

	var conn net.Conn
	err := atSocket(dir, func(path string) (err error) {
		conn, err = new(net.Dialer).DialContext(ctx, "unix", path)
		return err
	})
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ECONNREFUSED) {
		return exitcode.Hint(fmt.Errorf("no 'manykv up' runs in %s", dir), "faults work only on such a cluster; --dir names its directory")
	}
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }() // only the response matters
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()

	var response faultResponse
	if err = json.NewEncoder(conn).Encode(args); err == nil {
		err = json.NewDecoder(conn).Decode(&response)
	}
	switch {
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case err != nil:
		return fmt.Errorf("'manykv up' has not answered: %w", err)
	case response.Misused:
		return exitcode.Usagef("%s", response.Err)
	case response.Err != "":
		return errors.New(response.Err)
	}
	return nil
}

// listenForFaults replaces the socket of an earlier process. Only the owner may connect.
func (c *Cluster) listenForFaults() (l *net.UnixListener, err error) {
	file := filepath.Join(c.dir, socketFile)
	if err := os.RemoveAll(file); err != nil {
		return nil, err
	}
	err = atSocket(c.dir, func(path string) (err error) {
		l, err = net.ListenUnix("unix", &net.UnixAddr{Name: path})
		return err
	})
	if err != nil {
		return nil, err
	}

	l.SetUnlinkOnClose(false) // its path may have been temporary
	if err := os.Chmod(file, 0o600); err != nil {
		return nil, errors.Join(err, l.Close())
	}
	return l, nil
}

// serveFaults passes requests to c.requests until ctx ends, and then removes the socket.
func (c *Cluster) serveFaults(ctx context.Context, l net.Listener) error {
	context.AfterFunc(ctx, func() { _ = l.Close() }) // ends Accept
	var callers sync.WaitGroup
	defer callers.Wait()
	for {
		conn, err := l.Accept()
		if err != nil {
			if ctx.Err() != nil {
				err = nil
			}
			return errors.Join(err, os.RemoveAll(filepath.Join(c.dir, socketFile)))
		}
		callers.Go(func() { c.answer(ctx, conn) })
	}
}

// answer serves one request. It ignores the connection's errors, which mean that the caller is gone.
func (c *Cluster) answer(ctx context.Context, conn net.Conn) {
	defer func() { _ = conn.Close() }()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	q := &faultRequest{done: make(chan error, 1)}
	if json.NewDecoder(conn).Decode(&q.args) != nil {
		return
	}

	select {
	case c.requests <- q:
	case <-ctx.Done():
		return
	}

	var response faultResponse
	if err := <-q.done; err != nil {
		exit, _ := errors.AsType[exitcode.Exit](err)
		response = faultResponse{Err: err.Error(), Misused: exit.Code == exitcode.Misused}
	}
	_ = json.NewEncoder(conn).Encode(response)
}

// atSocket calls use with a path of the directory's socket. The directories of tests often have paths that are too long, so
// it may lead through a temporary link.
func atSocket(dir string, use func(path string) error) error {
	if path := filepath.Join(dir, socketFile); len(path) <= maxSocketPath && path[0] != '@' { // '@' would make it abstract
		return use(path)
	}

	target, err := filepath.Abs(dir)
	if err != nil {
		return err
	}
	temp, err := os.MkdirTemp("/tmp", "manykv") // TMPDIR may be long too
	if err != nil {
		return err
	}
	link := filepath.Join(temp, "dir")
	if err = os.Symlink(target, link); err == nil {
		err = use(filepath.Join(link, socketFile))
	}
	return errors.Join(err, os.RemoveAll(temp))
}

//go:build unix

package server

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/freeport"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/transport/certtest"
)

const (
	// fewFiles is the node's limit of open files, and the number of idle connections to each port.
	fewFiles = 256
	// nodeFlagsVariable makes the test's program run a node with the flags in it.
	nodeFlagsVariable = "OPEN_FILES_TEST_FLAGS"
)

// runWithFewFiles runs a node until standard input ends.
func runWithFewFiles(t *testing.T, flags string) {
	testkit.Must(t, syscall.Setrlimit(syscall.RLIMIT_NOFILE, &syscall.Rlimit{Cur: fewFiles, Max: fewFiles}))
	cfg, _, err := load(t, flags, nil, "")
	testkit.Must(t, err)
	ctx, stop := context.WithCancel(t.Context())
	go func() {
		defer stop()
		io.Copy(io.Discard, os.Stdin)
	}()
	logger := slog.New(slog.NewTextHandler(os.Stdout, &slog.HandlerOptions{Level: slog.LevelWarn}))
	testkit.Must(t, (&Server{Config: cfg, Logger: logger}).Run(ctx))
}

// startWithFewFiles starts a node in another process, and returns the configuration of its clients.
func startWithFewFiles(t *testing.T, native, redis, api, monitor string) client.Config {
	files := certtest.NewFiles(t, "manykv://a/node/n1")
	ca := certtest.NewCA(t, "a", time.Now().AddDate(2, 0, 0))
	files.Put(files.Issue(ca, 365*24*time.Hour), ca)
	cfg := client.Config{Addrs: []string{native}, Timeout: testkit.Limit}
	cfg.CAFile, cfg.CertFile, cfg.KeyFile = files.Paths()
	gossipKey := filepath.Join(files.Dir, "gossip.key")
	writeFile(t, gossipKey, []byte(strings.Repeat("ab", 32)))
	flags := []string{
		"--listen", native, "--redis", redis, "--api", api, "--http", monitor, "--data-dir", t.TempDir(),
		"--ca-file", cfg.CAFile, "--cert-file", cfg.CertFile, "--key-file", cfg.KeyFile, "--gossip-key-file", gossipKey,
		"--bootstrap-expect=1", "--shards=1", "--memory=512MiB", "--disk-reserve-bytes=32MiB",
	}
	var output strings.Builder
	node := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
	node.Env = append(os.Environ(), nodeFlagsVariable+"="+strings.Join(flags, " "))
	node.Stdout, node.Stderr = &output, &output
	input, err := node.StdinPipe()
	testkit.Must(t, err)
	testkit.Must(t, node.Start())
	t.Cleanup(func() {
		input.Close()
		if err := node.Wait(); err != nil || strings.Contains(output.String(), syscall.EMFILE.Error()) {
			t.Errorf("the node ended with %v:\n%s", err, &output)
		}
	})
	return cfg
}

func awaitStatus(t *testing.T, url string, want int) {
	t.Helper()
	c := http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: testkit.Limit}
	testkit.Eventually(t, func() string {
		r, err := c.Get("http://" + url)
		if err != nil {
			return err.Error()
		}
		defer r.Body.Close()
		if r.StatusCode != want {
			return fmt.Sprintf("%s: got status %d, want %d", url, r.StatusCode, want)
		}
		return ""
	})
}

func TestIdleConnectionsLeaveTheNodeItsFiles(t *testing.T) {
	if flags := os.Getenv(nodeFlagsVariable); flags != "" {
		runWithFewFiles(t, flags)
		return
	}
	addrs, err := freeport.Addrs(4)
	testkit.Must(t, err)
	redis, native, api, monitor := addrs[0], addrs[1], addrs[2], addrs[3]
	cfg := startWithFewFiles(t, native, redis, api, monitor)
	awaitStatus(t, api+"/v1/buckets", http.StatusOK)

	var idle []net.Conn
	closeIdle := func() {
		for _, conn := range idle {
			conn.Close()
		}
	}
	defer closeIdle()
	// ask opens one more connection, and returns the first line of the reply.
	ask := func(addr, request string) (reply string) {
		conn, err := net.Dial("tcp", addr)
		testkit.Must(t, err)
		idle = append(idle, conn)
		if request != "" {
			conn.SetDeadline(time.Now().Add(testkit.Limit))
			io.WriteString(conn, request)
			reply, _ = bufio.NewReader(conn).ReadString('\n')
		}
		return strings.TrimSpace(reply)
	}
	for _, addr := range addrs {
		for range fewFiles {
			ask(addr, "")
		}
	}
	// Each file that the node closes makes room for one more client.
	testkit.Await(t, "Redis clients are refused", func() bool {
		return ask(redis, "ping\r\n") == "-ERR max number of clients reached"
	})
	testkit.Await(t, "HTTP clients are refused", func() bool {
		return ask(api, "GET /v1/buckets HTTP/1.1\r\nHost: localhost\r\n\r\n") == "HTTP/1.1 503 Service Unavailable"
	})
	for _, path := range []string{"/healthz", "/readyz", "/metrics"} {
		awaitStatus(t, monitor+path, http.StatusOK)
	}
	c, err := client.Open(t.Context(), cfg) // by QUIC
	testkit.Must(t, err)
	testkit.Must(t, c.Close())

	closeIdle()
	awaitStatus(t, api+"/v1/buckets", http.StatusOK)
	testkit.Await(t, "Redis clients are served again", func() bool { return ask(redis, "set a 1\r\n") == "+OK" })
}

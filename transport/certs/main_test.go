package certs

import (
	"io"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/transport/certtest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const (
	year   = 365 * Day
	nodeN1 = "manykv://a/node/n1"
)

func newCA(t *testing.T, name string) *certtest.CA {
	t.Helper()
	return certtest.NewCA(t, name, time.Now().Add(year))
}

// load returns a store for the files, which checks them only when it is asked to.
func load(t *testing.T, files *certtest.Files, log io.Writer) *Store {
	t.Helper()
	caFile, certFile, keyFile := files.Paths()
	store, err := Load(Files(caFile, certFile, keyFile), slog.New(slog.NewTextHandler(log, nil)), func(*Credentials) {})
	testkit.Must(t, err)
	return store
}

// run lets a store watch its files until the test ends.
func run(t *testing.T, store *Store) *Store {
	var running sync.WaitGroup
	running.Go(func() { store.Run(t.Context()) })
	t.Cleanup(running.Wait)
	return store
}

// logLines collects what a store logs.
type logLines struct {
	onLine func() // if set, called for each line

	mu    sync.Mutex
	lines []string
}

func (l *logLines) Write(b []byte) (int, error) {
	if l.onLine != nil {
		l.onLine()
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lines = append(l.lines, string(b))
	return len(b), nil
}

func (l *logLines) all() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.lines)
}

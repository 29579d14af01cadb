package transport

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/time/rate"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/transport/certs"
)

// pipe makes a bulk connection from one end of a pipe. The test reads and writes the other end.
func pipe(pace *rate.Limiter) (*bulkConn, net.Conn) {
	ours, theirs := net.Pipe()
	return newBulkConn(context.Background(), &Transport{pace: pace}, ours, func() {}), theirs
}

func TestBulkRateIsShared(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const perSecond = 1 << 20
		pace := rate.NewLimiter(perSecond, bulkBurst)
		const streams, each = 3, 4 << 20
		data := fill(each)
		var running sync.WaitGroup
		began := time.Now()
		for range streams {
			conn, theirs := pipe(pace)
			running.Go(func() {
				if n, err := conn.Write(data); n != each || err != nil {
					t.Errorf("wrote %d bytes, %v, want %d", n, err, each)
				}
				testkit.Must(t, conn.Close())
			})
			running.Go(func() {
				if got, err := io.ReadAll(theirs); err != nil || !bytes.Equal(got, data) {
					t.Errorf("read %d bytes, %v, want what was written", len(got), err)
				}
			})
		}
		running.Wait()
		want := time.Duration(streams*each-bulkBurst) * time.Second / perSecond
		if took := time.Since(began); took < want || took > want+time.Millisecond {
			t.Errorf("%d bytes took %s at %d a second, want %s", streams*each, took, perSecond, want)
		}
	})
}

func TestBulkWithoutProgressFails(t *testing.T) {
	buf := make([]byte, 1)
	for _, test := range []struct {
		what string
		use  func(c *bulkConn) error
		want time.Duration
	}{
		{"read", func(c *bulkConn) error {
			_, err := c.Read(buf)
			return err
		}, bulkWait},
		{"write", func(c *bulkConn) error {
			_, err := c.Write(buf)
			return err
		}, bulkWait},
		{"read with a deadline", func(c *bulkConn) error {
			testkit.Must(t, c.SetReadDeadline(time.Now().Add(10*time.Minute)))
			_, err := c.Read(buf)
			return err
		}, 10 * time.Minute},
		{"write with a deadline", func(c *bulkConn) error {
			testkit.Must(t, c.SetDeadline(time.Now().Add(time.Second)))
			_, err := c.Write(buf)
			return err
		}, time.Second},
		{"read with a deadline taken back", func(c *bulkConn) error {
			testkit.Must(t, c.SetDeadline(time.Now().Add(time.Second)))
			testkit.Must(t, c.SetDeadline(time.Time{}))
			_, err := c.Read(buf)
			return err
		}, bulkWait},
		{"deadline taken back meanwhile", func(c *bulkConn) error {
			testkit.Must(t, c.SetDeadline(time.Now().Add(time.Hour)))
			time.AfterFunc(time.Minute, func() { testkit.Must(t, c.SetReadDeadline(time.Time{})) })
			_, err := c.Read(buf)
			return err
		}, time.Minute + bulkWait},
	} {
		t.Run(test.what, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				conn, _ := pipe(rate.NewLimiter(rate.Inf, bulkBurst))
				began := time.Now()
				err := test.use(conn)
				if timeout, ok := err.(net.Error); !ok || !timeout.Timeout() {
					t.Errorf("got %v, want a time-out", err)
				}
				if took := time.Since(began); took != test.want {
					t.Errorf("failed after %s, want %s", took, test.want)
				}
				testkit.Must(t, conn.Close())
			})
		})
	}
}

// A stream that makes progress, however slowly, is not cut off.
func TestSlowBulkGoesOn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		conn, theirs := pipe(rate.NewLimiter(64<<10, bulkBurst))
		const pieces = 100
		var running sync.WaitGroup
		running.Go(func() {
			if _, err := conn.Write(make([]byte, pieces*bulkPiece)); err != nil {
				t.Error(err)
			}
			testkit.Must(t, conn.Close())
		})
		piece := make([]byte, bulkPiece)
		for i := range pieces {
			if _, err := io.ReadFull(theirs, piece); err != nil {
				t.Fatalf("piece %d: %v", i, err)
			}
			time.Sleep(bulkWait - time.Second) // fake time
		}
		running.Wait()
	})
}

// The writer pauses for a millisecond after each MiB, as if a timer were late.
func TestBulkKeepsLowAndHighRates(t *testing.T) {
	for _, test := range []struct {
		perSecond, mib int64
	}{{MinBulkRate, 60}, {DefaultBulkRate, 64}, {800 << 20, 400}} {
		synctest.Test(t, func(t *testing.T) {
			conn, theirs := pipe(newBulkLimiter(test.perSecond))
			reader := newBulkConn(t.Context(), &Transport{}, theirs, func() {})
			received := make(chan error, 1)
			go func() {
				_, err := io.CopyN(io.Discard, reader, test.mib<<20)
				received <- err
			}()
			began, data := time.Now(), make([]byte, 1<<20)
			for range test.mib {
				_, err := conn.Write(data)
				testkit.Must(t, err)
				time.Sleep(time.Millisecond)
			}
			testkit.Must(t, errors.Join(<-received, conn.Close(), reader.Close()))
			want := time.Duration(test.mib<<20) * time.Second / time.Duration(test.perSecond)
			if took := time.Since(began); (took - want).Abs() > want/50 {
				t.Errorf("%d MiB at %d bytes/s took %v, want %v", test.mib, test.perSecond, took, want)
			}
		})
	}
}

func TestBulkCloseEndsWhatIsUnderWay(t *testing.T) {
	for _, test := range []struct {
		what string
		pace *rate.Limiter
		use  func(c *bulkConn) error
	}{
		{"read", rate.NewLimiter(rate.Inf, bulkBurst), func(c *bulkConn) error {
			_, err := c.Read(make([]byte, 1))
			return err
		}},
		{"write", rate.NewLimiter(rate.Inf, bulkBurst), func(c *bulkConn) error {
			_, err := c.Write(fill(1))
			return err
		}},
		{"write that waits for the rate", rate.NewLimiter(1, bulkBurst), func(c *bulkConn) error {
			c.pace.AllowN(time.Now(), bulkBurst)
			_, err := c.Write(fill(bulkPiece))
			return err
		}},
	} {
		t.Run(test.what, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				conn, _ := pipe(test.pace)
				failed := make(chan error, 1)
				go func() { failed <- test.use(conn) }()
				synctest.Wait()
				began := time.Now()
				testkit.Must(t, conn.Close())
				if err := <-failed; err == nil {
					t.Error("got no error, want one")
				}
				if took := time.Since(began); took != 0 {
					t.Errorf("ended after %s, want at once", took)
				}
			})
		})
	}
}

// A receiver that waits for its disk does not read. That must not look like a dead host.
func TestBulkOutlastsAPauseOfItsReceiver(t *testing.T) {
	t.Parallel()
	w := newSteadyCluster(t, "a")
	received := make(chan error, 1)
	w.node("n1", func(c *Config) {
		c.Bulk = func(_ certs.Identity, conn net.Conn) {
			time.Sleep(idleWait + 2*time.Second)
			_, err := io.CopyN(io.Discard, conn, 4*bulkSize)
			received <- err
		}
	})
	conn := w.bulk(w.node("n2"), "n1")
	defer conn.Close()
	_, err := conn.Write(make([]byte, 4*bulkSize)) // more than the sockets buffer
	testkit.Must(t, errors.Join(err, <-received))
}

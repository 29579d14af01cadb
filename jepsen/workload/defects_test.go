package workload

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/jepsen/check"
	"github.com/manykv/manykv/kv"
)

// These tests run tasks against fakes, with and without the defects that they must detect.

type fakeBucket struct{ values sync.Map }

func (b *fakeBucket) Get(_ context.Context, key string) ([]byte, bool, error) {
	stored, found := b.values.Load(key)
	value, _ := stored.([]byte)
	return value, found, nil
}

func (b *fakeBucket) Set(_ context.Context, key string, value []byte) error {
	b.values.Store(key, value)
	return nil
}

// audit is Ledger.Audit.
func (b *fakeBucket) audit(l *Ledger) error {
	for key := range l.accounts {
		value, _, _ := b.Get(context.Background(), key)
		if err := l.compare([]string{key}, []*kv.Pair{{Key: key, Value: value}}); err != nil {
			return err
		}
	}
	return nil
}

// failingWriter drops all writes after a time.
type failingWriter struct {
	fakeBucket
	from        time.Time
	reportsOnce bool
	reported    atomic.Bool
}

func (w *failingWriter) Set(ctx context.Context, key string, value []byte) error {
	if time.Now().After(w.from) {
		return nil
	}
	return w.fakeBucket.Set(ctx, key, value)
}

func (w *failingWriter) Flush(context.Context) error {
	if !time.Now().After(w.from) || w.reportsOnce && w.reported.Swap(true) {
		return nil
	}
	return kv.ErrUnavailable
}

func TestSharedWriterDetectsHiddenFailures(t *testing.T) {
	for _, defect := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			task := NewSharedWriter(Access{})
			w := &failingWriter{from: time.Now().Add(time.Second), reportsOnce: defect}
			testkit.Must(t, task.share(t.Context(), w, 0))
			testkit.Must(t, task.vacuous())
			if err := w.audit(task.ledger); (err != nil) != defect {
				t.Errorf("only one goroutine learns of the failure: %v, but the audit returns %v", defect, err)
			}
		})
	}
}

func TestLateRetriesAreJudged(t *testing.T) {
	gaveUp := &kv.BatchError{Outcomes: []kv.Outcome{kv.OutcomeUnknown}, Err: errors.Join(kv.ErrUnknown, kv.ErrInvalid)}
	for name, c := range map[string]struct {
		age    time.Duration
		sum    int64
		err    error
		stored string
		right  bool
	}{
		"applied once":             {sum: 1, stored: "1", right: true},
		"not applied":              {err: kv.ErrNoSpace, right: true},
		"too old":                  {age: retryWindow, err: gaveUp, stored: "1", right: true},
		"too old, and not unknown": {age: retryWindow, err: kv.ErrInvalid},
		"forgotten early":          {age: time.Minute, err: gaveUp, stored: "1"},
		"a wrong sum":              {sum: 2, stored: "1"},
		"applied twice":            {sum: 1, stored: "2"},
		"lost":                     {sum: 1},
		"refused, but applied":     {err: kv.ErrNoSpace, stored: "1"},
	} {
		synctest.Test(t, func(t *testing.T) {
			task, b := NewLateRetries(Access{}), new(fakeBucket)
			b.Set(t.Context(), "k", []byte(c.stored))
			retry := func(context.Context, error) (int64, error) { return c.sum, c.err }
			_, err := task.retry(t.Context(), retry, heldWrite{"k", time.Now().Add(-c.age), kv.ErrUnknown})
			if err := errors.Join(err, b.audit(task.ledger)); (err == nil) != c.right {
				t.Errorf("%s: got error %v, want valid: %v", name, err, c.right)
			}
		})
	}
}

func TestImportsDetectLostAndResentBatches(t *testing.T) {
	for writes := range 3 {
		synctest.Test(t, func(t *testing.T) {
			b := new(fakeBucket)
			task := NewImports(Access{}, func(ctx context.Context, stdin io.Reader, _ ...string) error {
				input, err := io.ReadAll(stdin)
				for range writes {
					for line := range strings.Lines(string(input)) {
						var p struct{ Key, Value string }
						testkit.Must(t, json.Unmarshal([]byte(line), &p))
						b.Set(ctx, p.Key, []byte(p.Value))
					}
					time.Sleep(time.Second)
				}
				return err
			})
			for n := range importKinds {
				testkit.Must(t, task.round(t.Context(), b, n, importCall))
			}
			if err := b.audit(task.ledger); (err == nil) != (writes == 1) {
				t.Errorf("each batch is written %d times, but the audit returns %v", writes, err)
			}
			if writes == 1 && (task.vacuous() != nil || task.overlapping.Load() == 0) {
				t.Errorf("%v; want keys that were overwritten during imports of each kind", task)
			}
		})
	}
}

// fakeAPI serves increments of one counter by 1, and loses every fifth response.
type fakeAPI struct {
	defect        string
	sum, requests int
	receipts      map[string]int
}

func (a *fakeAPI) RoundTrip(r *http.Request) (*http.Response, error) {
	time.Sleep(time.Millisecond)
	key, status := r.Header.Get("Idempotency-Key"), http.StatusOK
	if a.defect == "receipts are local" {
		key += r.Host
	}
	switch {
	case a.receipts[key] == 0:
		a.sum++
		a.receipts[key] = a.sum
	case a.defect == "replays are applied":
		a.sum++
	case a.defect == "replays are refused":
		status = http.StatusBadRequest
	}
	a.requests++
	if a.requests%5 == 0 {
		return nil, io.ErrUnexpectedEOF
	}
	body := strings.NewReader(fmt.Sprintf(`{"value":%d}`, a.receipts[key]))
	return &http.Response{StatusCode: status, Body: io.NopCloser(body)}, nil
}

func TestHTTPDetectsWrongRepetitions(t *testing.T) {
	for _, defect := range []string{"", "receipts are local", "replays are applied", "replays are refused"} {
		synctest.Test(t, func(t *testing.T) {
			history := check.NewHistory()
			task := NewHTTP(Access{}, []string{"n1", "n2", "n3"}, history, nil)
			task.client.Transport = &fakeAPI{defect: defect, receipts: make(map[string]int)}
			c := task.newCaller(0, nil)
			for range 2 * recentRequests {
				op := check.Operation{Kind: check.Increment, Key: "k", Delta: 1, Call: history.Now()}
				sum, err := c.Increment(t.Context(), "k", 1)
				if defect != "" && errors.Is(err, errWrongResponse) && !Explained(err) {
					return
				}
				testkit.Must(t, err)
				op.Value, op.Return = fmt.Sprint(sum), history.Now()
				history.Add([]check.Operation{op})
			}
			testkit.Must(t, task.vacuous())
			if verdict := check.Linearizable(history.Operations()); (verdict.Err() == nil) != (defect == "") {
				t.Errorf("with the defect %q, the checker returns %v", defect, verdict.Err())
			}
		})
	}
}

func TestIdleTasksFail(t *testing.T) {
	unhindered := NewImports(Access{}, nil)
	unhindered.MustOverlap = true
	unhindered.complete = [...]int{1, 1, 1}
	unhindered.overwritten.Store(1)
	for _, task := range []Task{
		NewSharedWriter(Access{}), NewLateRetries(Access{}), NewHTTP(Access{}, nil, nil, nil),
		NewImports(Access{}, nil), unhindered,
	} {
		if err := task.Judge(t.Context(), Route{}); !errors.Is(err, errVacuous) {
			t.Errorf("%v: got %v, want %v", task, err, errVacuous)
		}
	}
}

package transfer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/cmd/internal/transfer/transfertest"
	"github.com/manykv/manykv/kv"
)

// scripted is a bucket for the lines of pairLines. It calls before with the number of each batch.
type scripted struct {
	*transfertest.Memory
	before func(ctx context.Context, batch int) error
}

func (s scripted) SetMany(ctx context.Context, pairs []kv.Pair) error {
	line := 0
	if _, err := fmt.Sscanf(pairs[0].Key, "k%d", &line); err != nil {
		return err
	}
	if err := s.before(ctx, line/batchKeys); err != nil {
		return err
	}
	return s.Memory.SetMany(ctx, pairs)
}

// withKey returns batches of pairLines. In some of them, the last line sets the key "again" to the number of the batch.
func withKey(batches int, in ...int) string {
	var b strings.Builder
	for n := range batches {
		if !slices.Contains(in, n) {
			b.WriteString(pairLines(n*batchKeys, (n+1)*batchKeys))
			continue
		}
		fmt.Fprintf(&b, "%s{\"key\":\"again\",\"value\":\"%d\"}\n", pairLines(n*batchKeys, (n+1)*batchKeys-1), n)
	}
	return b.String()
}

// TestTheLaterValueWinsOverASlowBatch: other batches overtake it.
func TestTheLaterValueWinsOverASlowBatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, overtaken := transfertest.New(), false
		to := scripted{m, func(_ context.Context, batch int) error {
			if batch == 4 {
				time.Sleep(time.Second)
				there, err := m.ExistsMany(t.Context(), []string{fmt.Sprint("k", 5*batchKeys)})
				overtaken = there[0]
				return err
			}
			return nil
		}}
		const batches, earlier, later = 8, 4, 6
		sum, err := importFrom(t.Context(), Config{Stdin: strings.NewReader(withKey(batches, earlier, later))}, "-", to, StateFile{})
		if err != nil || sum.Keys != 8*batchKeys || string(m.Values["again"]) != "6" || !overtaken {
			t.Errorf("got %v, %v, the value of batch %s, overtaken: %t; want that of batch 6, and batch 5 before 4", sum, err, m.Values["again"], overtaken)
		}
	})
}

// sentLines formats batches as an error does.
func sentLines(first, last int, outcome string) string {
	return fmt.Sprintf("%d pairs on lines %d to %d (%s), ", (last-first+1)*batchKeys, first*batchKeys+1, (last+1)*batchKeys, outcome)
}

// TestAFailureAmongBatchesInFlight: the error says what was written, and the import resumes at the
// first batch that was not. Batch 6 ends last; 7 and 10 fail or hang; 11 waits for a key of 7.
func TestAFailureAmongBatchesInFlight(t *testing.T) {
	interrupted := errors.New("interrupted")
	later := sentLines(8, 9, "imported") + sentLines(10, 10, "possibly imported") + "and nothing after that"
	for cause, want := range map[error]string{
		kv.ErrAccessDenied: fmt.Sprintf("import: lines %d to %d: %v; already sent: %s", 7*batchKeys+1, 8*batchKeys, kv.ErrAccessDenied, later),
		interrupted:        "interrupted; already sent: " + sentLines(7, 7, "possibly imported") + later,
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, interrupt := context.WithCancelCause(t.Context())
			defer time.AfterFunc(5*time.Second, func() { interrupt(interrupted) }).Stop()
			const batches, earlier, later = 12, 7, 11
			m, text := transfertest.New(), withKey(batches, earlier, later)
			state := StateFile{Name: filepath.Join(t.TempDir(), "state"), Bucket: "files", BucketID: "1-1"}
			to := scripted{m, func(ctx context.Context, batch int) error {
				time.Sleep(map[int]time.Duration{6: 3 * time.Second, 7: 2 * time.Second, 10: time.Second}[batch])
				if batch != 7 && batch != 10 {
					return ctx.Err()
				}
				if errors.Is(cause, interrupted) {
					<-ctx.Done()
				}
				return cause
			}}
			_, err := importFrom(ctx, Config{Stdin: strings.NewReader(text)}, "-", to, state)
			if _, stopped := errors.AsType[Stopped](err); !stopped || !errors.Is(err, cause) || err.Error() != want || len(m.Values) != 9*batchKeys {
				t.Fatalf("got %d keys and\n%v, want %d and\n%s", len(m.Values), err, 9*batchKeys, want)
			}
			sum, err := importFrom(t.Context(), Config{Stdin: strings.NewReader(text)}, "-", m, state)
			if err != nil || sum.Earlier != 7*batchKeys || sum.Keys != 5*batchKeys || len(m.Values) != 12*batchKeys-1 || string(m.Values["again"]) != "11" {
				t.Errorf("got %+v, %v, %d keys and the value of batch %s, want the last 5 batches", sum, err, len(m.Values), m.Values["again"])
			}
		})
	}
}

func TestASilentPipeDoesNotDelayAnError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		silent, w := io.Pipe()
		defer func() { _ = w.Close() }() // ends the reader
		m := transfertest.New()
		killedAfter(m, 0)
		in := io.MultiReader(strings.NewReader(pairLines(0, batchKeys+5)), silent)
		if _, err := importFrom(t.Context(), Config{Stdin: in}, "-", m, StateFile{}); !errors.Is(err, kv.ErrAccessDenied) || m.Calls != 1 {
			t.Errorf("got %v after %d calls, want %v after 1", err, m.Calls, kv.ErrAccessDenied)
		}
	})
}

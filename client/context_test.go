package client_test

import (
	"context"
	"errors"
	"reflect"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

// callWith calls a method with a context and plausible arguments, and returns its error, or the last one of its iterator.
func callWith(ctx context.Context, method reflect.Value) error {
	arguments := []any{
		"name", 1, []string{"k"}, []kv.Pair{{Key: "k"}}, []kv.Swap{{Key: "k"}}, []kv.Increment{{Key: "k", Delta: 1}}, kv.Range{Prefix: "k"},
		[]kv.Change{{Key: "k", Do: kv.ChangeDelete}}, func([]byte, bool) ([]byte, error) { return nil, nil },
	}
	var in []reflect.Value
	for parameter := range method.Type().Ins() {
		value := reflect.Zero(parameter)
		if i := slices.IndexFunc(arguments, func(a any) bool { return reflect.TypeOf(a) == parameter }); i >= 0 {
			value = reflect.ValueOf(arguments[i])
		}
		in = append(in, value)
	}
	in[0] = reflect.ValueOf(ctx)
	call := method.Call
	if method.Type().IsVariadic() {
		call = method.CallSlice
	}
	out := call(in)
	last := out[len(out)-1]
	if last.Kind() == reflect.Func {
		for _, err := range out[0].Seq2() {
			last = err
		}
	}
	err, _ := last.Interface().(error)
	return err
}

// checkContextErrors calls all methods that take a context, with contexts that end for causes of their own.
func checkContextErrors(t *testing.T, receiver any) {
	skipped := []string{ // these need particular arguments, or don't fail if nodes do
		"Retry", "Settle", "Status", "ReportRestore", "RestoreUsers", "ScanShardOf", "WarmReplacement", "HoldBucket", "ReplaceHeld", "KeepChanges",
	}
	const after = 20 * time.Millisecond
	var calls sync.WaitGroup
	defer calls.Wait()
	for method, bound := range reflect.ValueOf(receiver).Methods() {
		if bound.Type().NumIn() == 0 || bound.Type().In(0) != reflect.TypeFor[context.Context]() || slices.Contains(skipped, method.Name) {
			continue
		}
		calls.Go(func() {
			check := func(ctx context.Context) {
				err := callWith(ctx, bound)
				waited := ctx.Err() != nil && !errors.Is(err, kv.ErrInvalid)
				if waited && !errors.Is(err, ctx.Err()) || errors.Is(err, kv.ErrNoSuchStore) {
					t.Errorf("%s: got %v, want a match of %v and not of its cause's class", method.Name, err, ctx.Err())
				}
			}
			canceled, cancel := context.WithCancelCause(t.Context())
			time.AfterFunc(after, func() { cancel(kv.ErrNoSuchStore) })
			check(canceled)
			late, stop := context.WithTimeoutCause(t.Context(), after, errors.New("the budget is used up"))
			defer stop()
			check(late)
		})
	}
}

func TestErrorsMatchTheContextWhateverItsCause(t *testing.T) {
	t.Parallel()
	for _, state := range []string{"never reached", "stopped", "hanging"} {
		t.Run(state, func(t *testing.T) {
			eachWay(t, func(t *testing.T, w *fakeCluster, n *node, cfg client.Config) {
				c := w.open(cfg)
				b := must(c.EnsureBucket(t.Context(), "files", kv.BucketOptions{}))
				testkit.Must(t, b.Set(t.Context(), "k", nil))
				resume := make(chan struct{})
				defer close(resume)
				if state == "hanging" {
					n.hangs(func(byte) { <-resume })
				} else {
					testkit.Must(t, n.trans.Close())
				}
				if state == "never reached" {
					c = must(client.OpenLazy(cfg))
					defer c.Close()
					b = c.LazyBucket("files")
				}
				checkContextErrors(t, c)
				checkContextErrors(t, b)
			})
		})
	}
}

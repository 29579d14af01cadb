package lua

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/testkit"
)

func TestMemoryLimitsThePool(t *testing.T) {
	const mib = 1 << 20
	for _, c := range []struct {
		processors int
		account    int64
		want       int
	}{
		{1, 819 * mib, 2},
		{2, 200 * mib, 4},
		{64, 200 * mib, 4},
		{64, 819 * mib, 8}, // a node with 1 GiB
		{512, 819 * mib, 8},
		{64, 16384 * mib, 128},
		{64, 0, 128},
	} {
		if got := cap(newPool(c.processors, c.account).running); got != c.want {
			t.Errorf("%d processors and %d MiB allow %d instances, want %d", c.processors, c.account/mib, got, c.want)
		}
	}
}

func TestIdleInstancesAreReusedFirst(t *testing.T) {
	p := newPool(64, 0)
	for range 140 {
		in, err := p.get(t.Context())
		testkit.Must(t, err)
		p.put(in, true)
	}
	if len(p.idle) != 1 {
		t.Errorf("consecutive scripts left %d instances, want 1", len(p.idle))
	}
	in, err := p.get(t.Context())
	testkit.Must(t, err)
	if got := in.engine.maxIdleBytes(); got > instanceBytes {
		t.Errorf("an idle instance may have %d bytes, but the account counts %d", got, instanceBytes)
	}
	p.put(in, false)
}

func TestAFullPoolIsBusy(t *testing.T) {
	p := newPool(1, 0)
	var running []*instance
	for range instancesPerProcessor {
		in, err := p.get(t.Context())
		testkit.Must(t, err)
		running = append(running, in)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer cancel()
	// On a busy machine, the deadline may pass before get is called.
	if _, err := p.get(ctx); !errors.Is(err, ErrBusy) && !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("got %v, want ErrBusy", err)
	}
	for _, in := range running {
		p.put(in, false)
	}
	in, err := p.get(t.Context())
	testkit.Must(t, err)
	p.put(in, false)
}

// denseSource returns a script of at most size bytes that takes much memory to compile.
func denseSource(size int) []byte {
	const function = "f=function()end "
	return []byte(strings.Repeat(function, size/len(function)))
}

func TestLongScriptsCompileOneAtATime(t *testing.T) {
	compilingLong <- struct{}{}
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer cancel()
	if _, err := Compile(ctx, denseSource(2*longSource)); !errors.Is(err, ErrBusy) {
		t.Errorf("got %v beside another long script, want ErrBusy", err)
	}
	if _, err := Compile(t.Context(), denseSource(longSource)); err != nil {
		t.Errorf("a short script failed beside a long one: %v", err)
	}
	<-compilingLong
	for range 2 {
		_, err := Compile(t.Context(), denseSource(2*longSource))
		testkit.Must(t, err)
	}
}

func TestShortScriptsCompileWithinAnInstance(t *testing.T) {
	p := newPool(1, 0)
	in, err := p.get(t.Context())
	testkit.Must(t, err)
	defer p.put(in, false)
	in.taken = denseSource(longSource)
	_, err = in.functions[compileName].Call(context.WithValue(t.Context(), instanceKey{}, in), uint64(len(in.taken)))
	testkit.Must(t, err)
	if got := in.module.Memory().Size(); got > instanceBytes {
		t.Errorf("compiling took %d bytes, but the account counts %d", got, instanceBytes)
	}
}

package testkit

import (
	"fmt"
	"runtime"
	"testing"
	"testing/synctest"
	"time"
)

// failingTest records the message with which a helper ends a test.
type failingTest struct {
	testing.TB
	message string
}

func (f *failingTest) Fatalf(format string, args ...any) {
	f.message = fmt.Sprintf(format, args...)
	runtime.Goexit()
}

func TestEventuallyReturnsOnceTheConditionHolds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		Await(t, "a second has passed", func() bool { return time.Since(began) >= time.Second })
		if took := time.Since(began); took < time.Second || took > time.Second+maxPause {
			t.Errorf("waited for %v, want a second and at most %v more", took, maxPause)
		}
	})
}

func TestEventuallyReportsWhatWasMissingLast(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		failing := &failingTest{TB: t}
		checks := 0
		done := make(chan struct{})
		go func() {
			defer close(done)
			EventuallyWithin(failing, time.Second, func() string {
				checks++
				return fmt.Sprint("check ", checks)
			})
		}()
		<-done
		if want := fmt.Sprint("after 1s: check ", checks); failing.message != want {
			t.Errorf("got %q, want %q", failing.message, want)
		}
	})
}

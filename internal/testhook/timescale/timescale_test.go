package timescale

import (
	"testing"
	"time"
)

func TestDurationsChangeOnlyWhileAScaleIsSet(t *testing.T) {
	const odd = time.Second + time.Nanosecond
	if got := Of(odd); got != odd {
		t.Errorf("without a scale: got %v, want %v", got, odd)
	}
	previous := Set(40)
	if got, want := Of(time.Second), 400*time.Millisecond; got != want {
		t.Errorf("at 40 %%: got %v, want %v", got, want)
	}
	Set(previous)
	if got := Of(odd); got != odd {
		t.Errorf("after the scale was restored: got %v, want %v", got, odd)
	}
}

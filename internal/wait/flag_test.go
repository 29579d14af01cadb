package wait

import "testing"

func TestFlagRemembersOneSignal(t *testing.T) {
	f := NewFlag()
	f.Raise()
	f.Raise()
	<-f
	select {
	case <-f:
		t.Fatal("two signals before the first was received count twice")
	default:
	}
	f.Raise()
	<-f
}

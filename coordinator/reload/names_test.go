package reload

import (
	"strings"
	"testing"
	"time"

	"github.com/manykv/manykv/kv"
)

func FuzzLoadNames(f *testing.F) {
	for _, target := range []string{"prices", "a.load-b", strings.Repeat("x", 255), strings.Repeat("€", 85)} {
		f.Add(target)
	}
	began := time.Date(2027, 1, 2, 3, 4, 5, 0, time.FixedZone("east", 3600))
	f.Fuzz(func(t *testing.T, target string) {
		if kv.CheckBucketName(target) != nil {
			return
		}
		name := NewName(target, began)
		if load := ParseName(name); load == nil || !load.Began.Equal(began) || kv.CheckBucketName(name) != nil {
			t.Errorf("%q: got %+v, want a valid name of a load that began at %v", name, load, began)
		}
	})
}

// Release 1.5.0 kept replaced contents under these names. Imports and restores would delete a load.
func TestSafetyCopiesAreNotLoads(t *testing.T) {
	for _, name := range []string{"prices.load-safety-copy", strings.Repeat("x", maxTargetBytes) + ".load-0123abcd-safety-copy"} {
		if got := ParseName(name); got != nil {
			t.Errorf("got the load %+v, want none", got)
		}
	}
}

package wasi

import (
	"errors"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
)

// A long-running host finds a bucket that was deleted and recreated.
func TestBucketsAreFoundAgain(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		if raceDetector {
			t.Skip("starts a cluster: it runs without the race detector")
		}
		c := startCluster(t, 1) // a change of leaders could leave the outcome of CreateBucket unknown
		testkit.Must(t, c.CreateBucket(t.Context(), "b"))
		open := Buckets(c, map[string]string{"": "b"})
		set := func() error {
			g, err := open(t.Context(), "")
			if err != nil {
				return err
			}
			return g.Bucket.Set(t.Context(), "k", []byte("v"))
		}
		testkit.Must(t, set())
		testkit.Must(t, c.DeleteBucket(t.Context(), "b"))
		if err := set(); !errors.Is(err, kv.ErrNoSuchStore) {
			t.Errorf("without the bucket: %v, want %v", err, kv.ErrNoSuchStore)
		}
		testkit.Must(t, c.CreateBucket(t.Context(), "b"))
		testkit.Eventually(t, func() string {
			if err := set(); err != nil {
				return "with the new bucket: " + err.Error()
			}
			return ""
		})
	})
}

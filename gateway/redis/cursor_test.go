package redis

import (
	"testing"

	"github.com/manykv/manykv/internal/bucketid"
	"github.com/manykv/manykv/sharding"
)

func TestAScanStartsOverInARestoredBucket(t *testing.T) {
	const counted, lost, restored = sharding.HashTags | 1, sharding.HashTags | 1_798_761_600_000_000, sharding.HashTags | 1_798_761_900_000_017
	for _, hash := range []uint64{1 << cutBits, 0xabcd_ef01_2300_0000, 0xffff_ffff_ff00_0000} {
		for _, bucket := range []uint64{counted, lost} {
			cursor := cursorIn(bucket, hash)
			if own, other := hashIn(bucket, cursor), hashIn(restored, cursor); cursor >= 1<<53 || own != hash || other != 0 {
				t.Errorf("cursor %x for hash %x resumes at %x, and after a restore at %x", cursor, hash, own, other)
			}
		}
	}
}

func TestACursorSurvivesAnUpgradeButNoSwitch(t *testing.T) {
	const hash = 0xabcd_ef01_2300_0000
	for _, plain := range []uint64{1, 1_798_761_600_000_000} {
		cursor := cursorIn(plain, hash)
		upgraded, renamed := hashIn(bucketid.Handle(plain, 1), cursor), hashIn(bucketid.Handle(plain, 2), cursor)
		if upgraded != hash || renamed != 0 {
			t.Errorf("bucket %d resumes at %x after an upgrade, and at %x after a switch", plain, upgraded, renamed)
		}
	}
}

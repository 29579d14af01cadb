package redis

import (
	"testing"

	"github.com/manykv/manykv/internal/bucketid"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/sharding"
)

func TestCursorsOfBothFormats(t *testing.T) {
	for _, version := range []int{codec.OldestVersion, codec.CursorsVersion} {
		testScanStartsOverInARestoredBucket(t, version)
		testCursorSurvivesAnUpgradeButNoSwitch(t, version)
	}
}

// Format 20 gives these buckets the same tag, or none.
func TestAScanStartsOverInSimilarBuckets(t *testing.T) {
	const database = sharding.HashTags | sharding.OneSlot | 1_798_761_600_000_000
	for bucket, other := range map[uint64]uint64{database: database + 4095, 1: 2} {
		hash := sharding.HashString(bucket, "k") >> cutBits << cutBits
		own := cursorsOf(bucket, nil, codec.CursorsVersion)
		cursor := own.cursorAt(hash)
		if got := cursorsOf(other, nil, codec.CursorsVersion).hashAt(cursor); cursor >= 1<<53 || own.hashAt(cursor) != hash || got != 0 {
			t.Errorf("cursor %x for hash %x resumes at %x, and in bucket %x at %x", cursor, hash, own.hashAt(cursor), other, got)
		}
	}
}

func testScanStartsOverInARestoredBucket(t *testing.T, version int) {
	const counted, lost, restored = sharding.HashTags | 1, sharding.HashTags | 1_798_761_600_000_000, sharding.HashTags | 1_798_761_900_000_017
	for _, hash := range []uint64{1 << cutBits, 0xabcd_ef01_2300_0000, 0xffff_ffff_ff00_0000} {
		for _, bucket := range []uint64{counted, lost} {
			cursor := cursorsOf(bucket, nil, version).cursorAt(hash)
			if own, other := cursorsOf(bucket, nil, version).hashAt(cursor), cursorsOf(restored, nil, version).hashAt(cursor); cursor >= 1<<53 || own != hash || other != 0 {
				t.Errorf("cursor %x for hash %x resumes at %x, and after a restore at %x", cursor, hash, own, other)
			}
		}
	}
}

func testCursorSurvivesAnUpgradeButNoSwitch(t *testing.T, version int) {
	const hash = 0xabcd_ef01_2300_0000
	for _, plain := range []uint64{1, 1_798_761_600_000_000} {
		cursor := cursorsOf(plain, nil, version).cursorAt(hash)
		upgraded, renamed := cursorsOf(bucketid.Handle(plain, 1), nil, version).hashAt(cursor), cursorsOf(bucketid.Handle(plain, 2), nil, version).hashAt(cursor)
		if upgraded != hash || renamed != 0 {
			t.Errorf("bucket %d resumes at %x after an upgrade, and at %x after a switch", plain, upgraded, renamed)
		}
	}
}

package catalogue

import (
	"errors"

	"github.com/cockroachdb/pebble/v2"

	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/fsm/internal/pebblerow"
	"github.com/manykv/manykv/internal/bucketid"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/sharding"
)

// Requests name buckets by their ids, but users have roles for names. So from codec.ChangesVersion on,
// the catalogue also has a row with the name of each id. If the bucket is deleted, the row stays
// until the last shard has dropped it, because until then the bucket can be read.

func bucketNameKey(id uint64) []byte { return layout.NumberedKey(sharding.Meta, tagBucketName, id) }

// BucketName returns the name that belongs to a handle; only that of a plain handle can change. It returns "" if
// the handle is not current, if there was no such bucket, or if it was deleted and every shard has dropped it.
func BucketName(from pebble.Reader, handle uint64) (string, error) {
	id := bucketid.Of(handle)
	if handle != id {
		if b, err := readBinding(from, id); err != nil || b.Handle != handle {
			return "", err
		}
	}
	name, err := pebblerow.Get(from, bucketNameKey(id))
	return string(name), err
}

// Refuses reports whether shards refuse a handle, because its bucket was dropped, renamed or replaced. It returns false for a
// handle that is newer than the catalogue, whose newest bucket is lastBucket. So a replica that lags is right too, except
// about the plain handle of contents that have returned to their name.
func Refuses(from pebble.Reader, lastBucket, handle uint64) (bool, error) {
	id := bucketid.Of(handle)
	if version, err := readVersion(from); err != nil || version < codec.ChangesVersion || bucketid.Number(id) > lastBucket {
		return false, err
	}
	if name, err := pebblerow.Get(from, bucketNameKey(id)); err != nil || name == nil {
		return err == nil, err
	}
	switch b, err := readBinding(from, id); {
	case err != nil:
		return false, err
	case handle == id:
		return !b.Fence().AllowPlain, nil
	default:
		return bucketid.Generation(handle) < bucketid.Generation(b.Handle), nil
	}
}

// nameBucket records the name of a new bucket, unless the cluster has an older version: then other
// replicas may run a program that does not record it.
func (s *State) nameBucket(b *pebble.Batch, id uint64, name string) error {
	if s.Version < codec.ChangesVersion {
		return nil
	}
	return b.Set(bucketNameKey(id), []byte(name), nil)
}

// nameBuckets records the names of all buckets when the cluster's version rises to
// codec.ChangesVersion.
func nameBuckets(b *pebble.Batch) error {
	ids, err := BucketIDs(b) // read all of them first, because the batch must not change during the iteration
	if err != nil {
		return err
	}
	dropped, err := AllDropping(b)
	if err != nil {
		return err
	}
	for _, d := range dropped { // their names may have been reused
		err = errors.Join(err, b.Set(bucketNameKey(d.Bucket), []byte(d.Name), nil))
	}
	for name, id := range ids {
		err = errors.Join(err, b.Set(bucketNameKey(id), []byte(name), nil))
	}
	return err
}

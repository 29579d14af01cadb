package raftlog

import (
	"bytes"

	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"
)

// voteBucket is the bucket in which raft-boltdb keeps the values of a StableStore.
const voteBucket = "conf"

// voteFile is a file in raft-boltdb's format. It is used through bbolt, because raft-boltdb cannot
// write several values in one transaction.
type voteFile struct{ db *bbolt.DB }

// stableValue is a key of the vote file with its value.
type stableValue struct{ key, value []byte }

func openVoteFile(path string, readOnly bool) (voteFile, error) {
	options := boltOptions()
	options.ReadOnly = readOnly
	// The freelist is short, and lets verifyVotes notice a reference to an outdated page.
	options.NoFreelistSync = false
	db, err := bbolt.Open(path, 0o600, options)
	return voteFile{db}, err
}

func (f voteFile) Set(values []stableValue) error {
	return f.db.Update(func(tx *bbolt.Tx) error {
		bucket, err := tx.CreateBucketIfNotExists([]byte(voteBucket))
		for i := 0; i < len(values) && err == nil; i++ {
			err = bucket.Put(values[i].key, values[i].value)
		}
		return err
	})
}

func (f voteFile) Get(key []byte) (value []byte, err error) {
	err = f.db.View(func(tx *bbolt.Tx) error {
		if bucket := tx.Bucket([]byte(voteBucket)); bucket != nil {
			value = bytes.Clone(bucket.Get(key))
		}
		if value == nil {
			return raftboltdb.ErrKeyNotFound
		}
		return nil
	})
	return value, err
}

func (f voteFile) Close() error { return f.db.Close() }

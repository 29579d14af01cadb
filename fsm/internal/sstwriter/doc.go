// Package sstwriter writes sorted rows into a series of tables that Pebble can ingest: 000000.sst,
// 000001.sst and so on. It knows nothing about shards, and leaves removing the files to its caller.
package sstwriter

// Package blockcache keeps the room for blocks in Pebble's cache constant.
//
// Pebble subtracts a large batch from the cache's size until it is flushed, which could leave no room for
// blocks. So a Cache is larger by that much, and reserves this spare room except while it is lent to
// such a batch. The caller serializes Lend, Lent, Reclaim and Close.
package blockcache

// Package uncached makes reads reach the disk, because the page cache may still have an intact copy
// of damaged data.
//
// It does so on Linux, as far as the file system allows. Elsewhere, reads may come from the cache.
package uncached

//go:build !linux

package valuecache

func useHugePages([]byte, bool) {}

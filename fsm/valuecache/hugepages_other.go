//go:build unix && !linux

package valuecache

func useHugePages([]byte) {}

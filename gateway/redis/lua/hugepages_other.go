//go:build unix && !linux

package lua

func avoidHugePages([]byte) {}

//go:build !linux && !darwin

package uptime

func system() Clock { return Process() }

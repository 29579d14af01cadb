package local

import "syscall"

// childAttr changes nothing: 'manykv up' is not available on Windows.
func childAttr() *syscall.SysProcAttr { return nil }

//go:build !linux

package vitals

import "os"

func syncData(f *os.File) error { return f.Sync() }

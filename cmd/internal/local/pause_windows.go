package local

import "errors"

// 'manykv up' is not available on Windows.

func (*node) pause() error  { return errors.ErrUnsupported }
func (*node) resume() error { return errors.ErrUnsupported }

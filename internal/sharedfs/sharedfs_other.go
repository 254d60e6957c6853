//go:build !linux

package sharedfs

import "errors"

// Check fails: only Linux has the Options.
func Check(string) error { return errors.ErrUnsupported }

//go:build !linux

package selinux

import "errors"

func setContext(string, string) error { return errors.ErrUnsupported }

// ContextOf returns "": only Linux has SELinux.
func ContextOf(string) string { return "" }

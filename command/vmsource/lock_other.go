//go:build !linux

package vmsource

// hasWriter reports false: QEMU's locks can be read only on Linux.
func hasWriter(string) bool { return false }

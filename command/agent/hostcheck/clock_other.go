//go:build !linux

package hostcheck

// synchronized assumes the default of Windows and macOS, which run a time service.
func synchronized() bool { return true }

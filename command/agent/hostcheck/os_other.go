//go:build !windows

package hostcheck

import (
	"syscall"
)

const errRefused = syscall.ECONNREFUSED

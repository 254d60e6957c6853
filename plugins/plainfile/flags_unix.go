//go:build unix

package plainfile

import "syscall"

const cautious = syscall.O_NOFOLLOW | syscall.O_NONBLOCK

package selinux

import (
	"strings"

	"golang.org/x/sys/unix"
)

const attribute = "security.selinux"

func setContext(path, context string) error {
	return unix.Lsetxattr(path, attribute, []byte(context), 0)
}

// ContextOf returns the context of a file, or "" if it has none.
func ContextOf(path string) string {
	buffer := make([]byte, 4096)
	n, _ := unix.Lgetxattr(path, attribute, buffer)
	return strings.TrimRight(string(buffer[:max(n, 0)]), "\x00")
}

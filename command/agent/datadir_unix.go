//go:build unix

package agent

import (
	"io/fs"
	"syscall"
)

// ownedByRoot reports whether the file belongs to user 0.
func ownedByRoot(info fs.FileInfo) bool {
	return info.Sys().(*syscall.Stat_t).Uid == 0
}

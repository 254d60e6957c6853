//go:build unix

package connlimit

import (
	"math"

	"golang.org/x/sys/unix"
)

// MaxTotal returns the most connections that the process can afford: a third of its file
// descriptors. A request may open a file, too, and the rest is for the cluster.
func MaxTotal() int {
	var limit unix.Rlimit
	if unix.Getrlimit(unix.RLIMIT_NOFILE, &limit) != nil {
		return math.MaxInt32
	}
	return int(min(limit.Cur/3, math.MaxInt32))
}

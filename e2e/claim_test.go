//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// claim reserves a number below count until this process ends, so that suites can run at the same time.
// The reservation is an abstract socket, which stays open.
func claim(kind string, count int) int {
	socket, err := unix.Socket(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		panic(err)
	}
	for i := range count {
		// A killed run loses its numbers, but its networks stay. Starting at the pid makes a clash unlikely.
		n := (os.Getpid() + i) % count
		if unix.Bind(socket, &unix.SockaddrUnix{Name: fmt.Sprintf("@kilonova-e2e/%s/%d", kind, n)}) == nil {
			return n
		}
	}
	panic("no " + kind + " is free")
}

func TestClaimsDiffer(t *testing.T) {
	t.Parallel()
	require.NotEqual(t, claim(t.Name(), 100), claim(t.Name(), 100))
}

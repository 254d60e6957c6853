package aio

import (
	"fmt"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/require"
)

func TestHasRoom(t *testing.T) {
	t.Parallel()
	machine := func(limit, contexts int) fstest.MapFS {
		return fstest.MapFS{limitFile: {Data: fmt.Appendln(nil, limit)},
			usedFile: {Data: fmt.Appendln(nil, contexts*contextEvents)}}
	}
	require.False(t, HasRoom(fstest.MapFS{}), "a kernel without AIO")
	require.False(t, HasRoom(machine(65536, 0)), "the kernel's default")
	require.True(t, HasRoom(machine(1048576, 0)), "the value that packages of libvirt set")
	require.False(t, HasRoom(machine(1048576, 800)))
	require.True(t, HasRoom(machine(Limit, 200*(2+2*26))), "200 guests with 26 volumes each")
}

package storetest

import (
	"bufio"
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"sync/atomic"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/client/volume/qemuimg"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
	"github.com/kilonova-cloud/kilonova/plugins/nbd"
)

const (
	// maxBlocks limits the blocks of a writer, and with them the time to check them.
	maxBlocks = 2000
	// blockDistance spreads those blocks over a disk of 1 GiB.
	blockDistance = 128 * BlockSize
)

// blockOffset returns where the nth block is written. Blocks alternate between the two ends of the
// disk, so a copy that goes through the disk during the writes has gaps in their order.
func blockOffset(n int) int64 {
	if n%2 == 1 {
		return gib - int64(n)/2*blockDistance - BlockSize
	}
	return int64(n) / 2 * blockDistance
}

// startWriter fills one block after the other with ones, through qemu-io, which reconnects as a guest
// does. It returns after the first block. stop returns the number of acknowledged blocks.
func (s *suite) startWriter(disk *driver.Volume) (stop func() int) {
	d, err := qemuimg.DiskOf(disk)
	require.NoError(s, err)
	cmd := exec.CommandContext(s.Context(), "qemu-io", "json:"+d.Node.String())
	in, inErr := cmd.StdinPipe()
	out, outErr := cmd.StdoutPipe()
	require.NoError(s, errors.Join(inErr, outErr, cmd.Start()))
	answers := bufio.NewReader(out)
	write := func(n int) error {
		_, _ = fmt.Fprintf(in, "write -C -P 1 %d %d\n", blockOffset(n), BlockSize)
		answer, err := answers.ReadString('\n')
		if err == nil && strings.Contains(answer, "failed") {
			return errors.New(answer)
		}
		return err
	}
	require.NoError(s, write(0))

	var stopped atomic.Bool
	count, result := 1, make(chan error, 1)
	go func() {
		var err error
		for ; err == nil && count < maxBlocks && !stopped.Load(); count++ {
			<-time.After(5 * time.Millisecond)
			err = write(count)
		}
		result <- errors.Join(err, in.Close(), cmd.Wait())
	}()
	return func() int {
		stopped.Store(true)
		require.NoError(s, <-result)
		return count
	}
}

// writtenBlocks returns how many of a writer's first count blocks a disk has, and checks that none is
// missing before one that it has.
func (s *suite) writtenBlocks(disk *driver.Volume, count int) (written int) {
	block := make([]byte, BlockSize)
	WithDisk(s, disk, func(c *nbd.Conn) error {
		written = 0
		for n := range count {
			if err := c.Read(block, blockOffset(n)); err != nil {
				return err
			}
			if block[0] == 1 {
				require.Equal(s, written, n, "a block is missing")
				written++
			}
		}
		return nil
	})
	return written
}

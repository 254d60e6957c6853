package backup

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os/exec"
	"strings"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/kilonova-cloud/kilonova/internal/qemuimg"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
	"github.com/kilonova-cloud/kilonova/plugins/nbd"
)

// workers is the number of chunks in work at once, so that disk, processors and target do not wait for each other.
const workers = 4

// chunk is a chunk that was read from a disk.
type chunk struct {
	index int64
	data  []byte // a worker reads the next chunk into the same memory
}

// take returns the data, and makes the worker use new memory.
func (c *chunk) take() []byte {
	data := c.data
	c.data = nil
	return data
}

func (c *chunk) zero() bool { return isZero(c.data) }

// isZero compares data with itself, shifted by one byte, which is much faster than a loop.
func isZero(data []byte) bool {
	return len(data) == 0 || (data[0] == 0 && bytes.Equal(data[1:], data[:len(data)-1]))
}

func chunksIn(size int64) int64 { return (size + backups.ChunkSize - 1) / backups.ChunkSize }

// eachChunk reads the chunks with these indexes, and calls work for several at once. Each call has a connection
// to the disk for itself.
func eachChunk(ctx context.Context, d driver.OpenedDisk, indexes []int64,
	work func(context.Context, *nbd.Conn, *chunk) error) error {
	group, ctx := errgroup.WithContext(ctx)
	var taken atomic.Int64
	for range min(workers, len(indexes)) {
		group.Go(func() error {
			conn, err := nbd.Dial(ctx, d.Socket, d.Export)
			if err != nil {
				return err
			}
			defer conn.Close()
			c := &chunk{}
			for n := taken.Add(1); n <= int64(len(indexes)); n = taken.Add(1) {
				if err := c.read(conn, indexes[n-1]); err != nil {
					return fmt.Errorf("read disk %s: %w", d.Name, err)
				}
				if err := work(ctx, conn, c); err != nil {
					return err
				}
			}
			return nil
		})
	}
	return group.Wait()
}

func (c *chunk) read(conn *nbd.Conn, index int64) error {
	if c.data == nil {
		c.data = make([]byte, backups.ChunkSize)
	}
	offset := index * backups.ChunkSize
	c.index, c.data = index, c.data[:min(backups.ChunkSize, conn.Size-offset)]
	return conn.Read(c.data, offset)
}

// allocated returns the rising indexes of the chunks that may have data. Without qemu-img, which asks the export
// for its holes, these are all chunks: that is slower, and has the same result.
func allocated(ctx context.Context, d driver.OpenedDisk) []int64 {
	indexes, err := mapDisk(ctx, d)
	if err == nil {
		return indexes
	}
	all := make([]int64, chunksIn(d.Size))
	for i := range all {
		all[i] = int64(i)
	}
	return all
}

func mapDisk(ctx context.Context, d driver.OpenedDisk) (indexes []int64, err error) {
	program, _ := qemuimg.Find()
	escape := strings.NewReplacer(",", ",,").Replace
	options := "driver=nbd,server.type=unix,server.path=" + escape(d.Socket) + ",export=" + escape(d.Export)
	cmd := exec.CommandContext(ctx, program, "map", "--output=json", "--image-opts", options)
	out, err := cmd.Output()
	if err != nil {
		return nil, err
	}
	var extents []struct {
		Start, Length int64
		Zero          bool
	}
	if err := json.Unmarshal(out, &extents); err != nil {
		return nil, err
	}
	var end, next int64 // of the extents so far, and the first index that is not listed
	for _, e := range extents {
		if e.Start != end {
			break
		}
		end += e.Length
		for index := max(next, e.Start/backups.ChunkSize); !e.Zero && index < chunksIn(min(end, d.Size)); index++ {
			indexes, next = append(indexes, index), index+1
		}
	}
	if end < d.Size { // a gap must not count as a hole
		return nil, fmt.Errorf("the map of disk %s ends at byte %d", d.Name, end)
	}
	return indexes, nil
}

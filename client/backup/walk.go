package backup

import (
	"context"
	"sync/atomic"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
	"github.com/kilonova-cloud/kilonova/plugins/nbd"
)

// Walk calls work for each chunk that is not zero in the default export of an NBD server, for several chunks at
// once. work must not keep the data. progress gets the bytes that are done and those that Walk reads in all, which
// leave out the holes; its calls are concurrent, too.
func Walk(ctx context.Context, socket string, size int64, progress func(read, total int64),
	work func(ctx context.Context, index int64, data []byte) error) error {
	d := driver.OpenedDisk{Name: "of the source", Socket: socket, Size: size}
	indexes := allocated(ctx, d)
	total := min(size, int64(len(indexes))*backups.ChunkSize)
	var read atomic.Int64
	return eachChunk(ctx, d, indexes, func(ctx context.Context, _ *nbd.Conn, c *chunk) error {
		if !c.zero() {
			if err := work(ctx, c.index, c.data); err != nil {
				return err
			}
		}
		progress(read.Add(int64(len(c.data))), total)
		return nil
	})
}

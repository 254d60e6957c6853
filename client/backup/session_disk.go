package backup

import (
	"context"
	"crypto/sha256"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
	"github.com/kilonova-cloud/kilonova/plugins/nbd"
)

// chunksPerPage limits the chunks that one request for sums reads, so that a slow store answers in time.
const chunksPerPage = 64

// sessionDisk is a disk of a session. It is safe for concurrent use.
type sessionDisk struct {
	driver.OpenedDisk
	open  context.Context // ends with the session
	conns chan struct{}   // has an element for each connection, which bounds the host's memory

	mu     sync.Mutex
	filled []int64 // the rising indexes of the chunks that may have data
}

func newSessionDisk(open context.Context, d driver.OpenedDisk) *sessionDisk {
	return &sessionDisk{OpenedDisk: d, open: open, conns: make(chan struct{}, workers), filled: allocated(open, d)}
}

// connect calls use with a connection. That outlives ctx, so that no write is under way when the disks close.
func (d *sessionDisk) connect(ctx context.Context, use func(*nbd.Conn) error) error {
	select {
	case d.conns <- struct{}{}:
		defer func() { <-d.conns }()
	case <-ctx.Done():
		return ctx.Err()
	}
	conn, err := nbd.Dial(d.open, d.Socket, d.Export)
	if err == nil {
		err = use(conn)
		conn.Close()
	}
	if d.open.Err() != nil {
		return backups.ErrSessionEnded
	}
	return err
}

func (d *sessionDisk) read(ctx context.Context, index int64) (*backups.SessionReply, error) {
	c := &chunk{}
	err := d.connect(ctx, func(conn *nbd.Conn) error { return c.read(conn, index) })
	return &backups.SessionReply{Data: c.data}, err
}

// describe returns the size of the disk, and the chunks that may have data.
func (d *sessionDisk) describe() *backups.SessionReply {
	reply := &backups.SessionReply{}
	reply.Result.Disks = []backups.Disk{{Name: d.Name, Size: d.Size}}
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, index := range d.filled {
		reply.Chunks = reply.Chunks.Add(index, backups.Sum{})
	}
	return reply
}

// write fills a chunk with data, and its rest with zeros.
func (d *sessionDisk) write(ctx context.Context, index int64, data []byte) error {
	offset, given := index*backups.ChunkSize, int64(len(data))
	length := min(backups.ChunkSize, d.Size-offset)
	if given > length {
		return structs.Errorf(structs.KindInvalid, "chunk %d has %d bytes (want at most %d)", index, given, length)
	}
	d.mu.Lock()
	if at, found := slices.BinarySearch(d.filled, index); !found {
		d.filled = slices.Insert(d.filled, at, index)
	}
	d.mu.Unlock()
	return d.connect(ctx, func(conn *nbd.Conn) error {
		// Stores read and write whole blocks.
		const block = 64 << 10
		padded := min(length, (given+block-1)/block*block)
		if padded > 0 {
			if err := conn.Write(append(data, make([]byte, padded-given)...), offset); err != nil {
				return err
			}
		}
		return conn.Zero(offset+padded, length-padded)
	})
}

// list returns a page with the sums of the chunks from an index on that are not zero.
func (d *sessionDisk) list(ctx context.Context, from int64) (*backups.SessionReply, error) {
	reply := &backups.SessionReply{}
	d.mu.Lock()
	first, _ := slices.BinarySearch(d.filled, from)
	end := min(first+chunksPerPage, len(d.filled))
	indexes := slices.Clone(d.filled[first:end])
	if end < len(d.filled) {
		reply.Next = d.filled[end]
	}
	d.mu.Unlock()

	sums := make([]*backups.Sum, len(indexes))
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(workers)
	for i, index := range indexes {
		group.Go(func() error {
			chunk, err := d.read(ctx, index)
			if err == nil && !isZero(chunk.Data) {
				sums[i] = new(sha256.Sum256(chunk.Data))
			}
			return err
		})
	}
	if err := group.Wait(); err != nil {
		return nil, err
	}
	for i, sum := range sums {
		if sum != nil {
			reply.Chunks = reply.Chunks.Add(indexes[i], *sum)
		}
	}
	return reply, nil
}

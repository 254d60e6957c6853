package increment

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"io"
	"math"
	"slices"

	"golang.org/x/sync/errgroup"
)

// maxTransfer is the most bytes in one read, and in one record with data.
const maxTransfer = 64 * ChunkSize

// Readers is the most reads of a disk at a time.
const Readers = 8

// Extent is a range of bytes.
type Extent struct{ Offset, Length int64 }

// Disk is the present state of a disk.
type Disk struct {
	io.ReaderAt
	Size int64
	// Extents are sorted and disjoint. Only the chunks that they touch are read.
	Extents []Extent
	// Tracked says that the rest of the disk is unchanged. Otherwise it is zeros.
	Tracked bool
}

// WriteIndex writes the index of a disk that is not Tracked.
func WriteIndex(ctx context.Context, d Disk, index io.Writer) error {
	return Compare(ctx, d, &Index{offset: math.MaxInt64}, index, io.Discard)
}

// Compare writes the index of a disk, and the increment that leads to it from the state of a parent. The
// disk must not be smaller than that.
func Compare(ctx context.Context, d Disk, parent *Index, index, increment io.Writer) error {
	c := &comparison{disk: d, parent: parent, index: bufio.NewWriter(index), out: newWriter(increment)}
	if d.Tracked && d.Size > parent.Size { // the last chunk may have grown
		c.disk.Extents = append(slices.Clone(d.Extents), Extent{parent.Size, 1})
		slices.SortFunc(c.disk.Extents, func(a, b Extent) int { return cmp.Compare(a.Offset, b.Offset) })
	}
	// The buffers keep the first error of a write.
	_ = binary.Write(c.index, binary.BigEndian, header{indexMagic, d.Size})
	_ = binary.Write(c.out.w, binary.BigEndian, header{incrementMagic, d.Size})
	if err := c.run(ctx); err != nil {
		return err
	}
	return cmp.Or(c.index.Flush(), c.out.close())
}

type comparison struct {
	disk   Disk
	parent *Index
	index  *bufio.Writer
	out    *writer
}

// read is a part of the disk.
type read struct {
	offset int64
	data   []byte
}

func (c *comparison) run(ctx context.Context) error {
	var batch []read
	buffer, used, offset := make([]byte, min(Readers*maxTransfer, c.disk.Size)), int64(0), int64(0)
	for _, e := range c.disk.Extents {
		end := min((e.Offset+e.Length+ChunkSize-1)/ChunkSize*ChunkSize, c.disk.Size)
		for offset = max(offset, e.Offset/ChunkSize*ChunkSize); offset < end; {
			length := min(maxTransfer, end-offset)
			if used+length > int64(len(buffer)) {
				if err := c.compareBatch(ctx, batch); err != nil {
					return err
				}
				batch, used = batch[:0], 0
			}
			batch = append(batch, read{offset, buffer[used:][:length]})
			offset, used = offset+length, used+length
		}
	}
	if err := c.compareBatch(ctx, batch); err != nil {
		return err
	}
	return c.skipTo(c.disk.Size)
}

// compareBatch reads concurrently, because scattered changes mostly wait for the disk.
func (c *comparison) compareBatch(ctx context.Context, batch []read) error {
	var reads errgroup.Group
	reads.SetLimit(Readers)
	for _, r := range batch {
		reads.Go(func() error {
			_, err := c.disk.ReadAt(r.data, r.offset)
			return err
		})
	}
	if err := reads.Wait(); err != nil || ctx.Err() != nil {
		return cmp.Or(ctx.Err(), err)
	}
	for _, r := range batch {
		for chunk := range slices.Chunk(r.data, ChunkSize) {
			if err := c.compare(r.offset, chunk); err != nil {
				return err
			}
			r.offset += int64(len(chunk))
		}
	}
	return nil
}

// skipTo handles the parent's chunks before an offset, which were not read.
func (c *comparison) skipTo(offset int64) error {
	for c.parent.offset < offset {
		if c.disk.Tracked {
			_, _ = c.index.Write(c.parent.entry[:])
		} else {
			c.out.add(c.parent.offset, min(ChunkSize, c.disk.Size-c.parent.offset), nil)
		}
		if err := c.parent.next(); err != nil {
			return err
		}
	}
	return nil
}

var zeros [ChunkSize]byte

func (c *comparison) compare(offset int64, chunk []byte) error {
	if err := c.skipTo(offset); err != nil {
		return err
	}
	had := c.parent.offset == offset
	if !bytes.Equal(chunk, zeros[:len(chunk)]) {
		e := entryOf(offset, chunk)
		if _, _ = c.index.Write(e[:]); !had || e != c.parent.entry {
			c.out.add(offset, int64(len(chunk)), chunk)
		}
	} else if had {
		c.out.add(offset, int64(len(chunk)), nil)
	}
	if had {
		return c.parent.next()
	}
	return nil
}

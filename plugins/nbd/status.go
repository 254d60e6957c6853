package nbd

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
)

// Numbers of structured replies and of block status.
const (
	optionStructuredReply = 8
	optionSetContext      = 10
	commandBlockStatus    = 7
	chunkMagic            = 0x668e33ef
	chunkDone             = 1
	chunkBlockStatus      = 5
	maxChunk              = 16 << 20
	stateDirty            = 1
	stateZero             = 2
)

// Dirty calls f with each extent that a bitmap of QEMU marks in an export. The connection must come from
// Connect, and has no other use afterwards.
func (c *Conn) Dirty(export, bitmap string, f func(offset, length int64)) error {
	err := c.openStatus(export, "qemu:dirty-bitmap:"+bitmap)
	for offset := int64(0); err == nil && offset < c.Size; {
		var extents []extent
		extents, err = c.status(offset, min(c.Size-offset, 1<<31))
		for _, e := range extents {
			if e.State&stateDirty != 0 {
				f(offset, min(int64(e.Length), c.Size-offset))
			}
			offset += int64(e.Length)
		}
	}
	return err
}

// DialAllocation is like Dial, but the connection serves only IsZero.
func DialAllocation(ctx context.Context, socket, export string) (*Conn, error) {
	c, err := Connect(ctx, socket)
	if err != nil {
		return nil, err
	}
	if err := c.openStatus(export, "base:allocation"); err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

// IsZero reports whether the block status says that the sector at offset begins a range of zeros.
// The connection must come from DialAllocation.
func (c *Conn) IsZero(offset int64) (bool, error) {
	extents, err := c.status(offset, 512)
	return err == nil && extents[0].State&stateZero != 0, err
}

// openStatus selects an export, and the metadata context that its block status reports.
func (c *Conn) openStatus(export, metadata string) error {
	if err := c.greet(); err != nil {
		return err
	}
	if err := c.option(optionStructuredReply, nil); err != nil {
		return err
	}
	one := binary.BigEndian.AppendUint32(appendName(nil, export), 1)
	if err := c.option(optionSetContext, appendName(one, metadata)); err != nil {
		return err
	}
	return c.open(export)
}

type extent struct{ Length, State uint32 }

// status returns at least one extent from offset on.
func (c *Conn) status(offset, length int64) ([]extent, error) {
	var chunk struct {
		Magic           uint32
		Flags, Type     uint16
		Cookie          int64
		Length, Context uint32 // the length includes the context
	}
	request := requestHeader{Magic: requestMagic, Command: commandBlockStatus, Offset: offset, Length: uint32(length)}
	if err := c.exchange(request, nil, &chunk); err != nil {
		return nil, err
	}
	if chunk.Magic != chunkMagic || chunk.Type != chunkBlockStatus || chunk.Flags != chunkDone ||
		chunk.Length%8 != 4 || chunk.Length == 4 || chunk.Length > maxChunk {
		return nil, fmt.Errorf("the NBD server has sent no block status, but %+v", chunk)
	}
	extents := make([]extent, chunk.Length/8)
	if err := binary.Read(c.conn, binary.BigEndian, extents); err != nil {
		return nil, err
	}
	if extents[0].Length == 0 {
		return nil, io.ErrNoProgress
	}
	return extents, nil
}

package fake

import (
	"bytes"
	"context"
	"crypto/sha256"
	"maps"
)

// blockSize is the unit in which the content of disks is kept.
const blockSize = 64 << 10

// volumeOwner owns the content of volumes, which outlives guests. No instance has this id.
const volumeOwner = "(volumes)"

// blocks has the written blocks of a disk by their index. Data is never changed in place, so a clone of
// the map is a snapshot. Data lacks the zeros at its end; if it is empty, it hides the disk's seed.
type blocks map[int64][]byte

// block is a change of a disk, as the journal has it.
type block struct {
	Owner string `json:"owner"` // the id of an instance, or volumeOwner
	Disk  string `json:"disk"`
	Index int64  `json:"at,omitempty"`
	Data  []byte `json:"data,omitempty"`
	Reset bool   `json:"reset,omitempty"` // the disk is new, and has no written block
}

func (d *Driver) applyLocked(b *block) {
	switch {
	case b.Reset:
		delete(d.written[b.Owner], b.Disk)
		return
	case len(b.Data) == 0 && b.Index > 0:
		delete(d.written[b.Owner][b.Disk], b.Index)
		return
	}
	if d.written == nil {
		d.written = map[string]map[string]blocks{}
	}
	if d.written[b.Owner] == nil {
		d.written[b.Owner] = map[string]blocks{}
	}
	if d.written[b.Owner][b.Disk] == nil {
		d.written[b.Owner][b.Disk] = blocks{}
	}
	d.written[b.Owner][b.Disk][b.Index] = b.Data
}

func (d *Driver) putBlockLocked(b *block) error {
	d.applyLocked(b)
	return d.appendLocked(&entry{Block: b})
}

func (d *Driver) resetDiskLocked(owner, name string) error {
	if d.written[owner][name] == nil {
		return nil
	}
	return d.putBlockLocked(&block{Owner: owner, Disk: name, Reset: true})
}

// writtenBlocksLocked iterates over the written blocks of all disks.
func (d *Driver) writtenBlocksLocked(yield func(*block) bool) {
	for owner, disks := range d.written {
		for name, written := range disks {
			for index, data := range written {
				if !yield(&block{Owner: owner, Disk: name, Index: index, Data: data}) {
					return
				}
			}
		}
	}
}

// disk is an open disk. Its methods are safe for concurrent use, and take ranges within its size.
type disk struct {
	driver      *Driver
	owner, name string
	size        int64
	open        context.Context // ends under Driver.mu, so that no write follows a change of the guest
	snapshot    blocks          // nil if the disk is writable
}

// freezeLocked makes the disk read-only, with its present content.
func (k *disk) freezeLocked() {
	k.snapshot = blocks{}
	maps.Copy(k.snapshot, k.driver.written[k.owner][k.name])
}

func (k *disk) blockLocked(index int64) []byte {
	written := k.snapshot
	if written == nil {
		written = k.driver.written[k.owner][k.name]
	}
	data, found := written[index]
	if found || index > 0 || k.owner == volumeOwner {
		return data
	}
	seed := sha256.Sum256([]byte(k.owner + "/" + k.name))
	return bytes.Repeat(seed[:], 16)
}

// read fills p, which must be zeros.
func (k *disk) read(p []byte, offset int64) {
	k.driver.mu.Lock()
	defer k.driver.mu.Unlock()
	for len(p) > 0 {
		data, skip := k.blockLocked(offset/blockSize), int(offset%blockSize)
		n := min(len(p), blockSize-skip)
		copy(p[:n], data[min(skip, len(data)):])
		p = p[n:]
		offset += int64(n)
	}
}

// write writes length bytes of p, or zeros if p is nil.
func (k *disk) write(p []byte, offset, length int64) error {
	k.driver.mu.Lock()
	defer k.driver.mu.Unlock()
	if err := k.open.Err(); err != nil {
		return err
	}
	for done := int64(0); done < length; {
		index, skip := (offset+done)/blockSize, (offset+done)%blockSize
		n, old := min(length-done, blockSize-skip), k.blockLocked(index)
		if p != nil || len(old) > 0 {
			data := make([]byte, blockSize)
			copy(data, old)
			clear(data[skip : skip+n])
			if p != nil {
				copy(data[skip:], p[done:done+n])
			}
			data = bytes.Clone(bytes.TrimRight(data, "\x00"))
			err := k.driver.putBlockLocked(&block{Owner: k.owner, Disk: k.name, Index: index, Data: data})
			if err != nil {
				return err
			}
		}
		done += n
	}
	return nil
}

// extent returns how many of length bytes from offset on are all data or all a hole, and which.
func (k *disk) extent(offset, length int64) (n int64, hole bool) {
	k.driver.mu.Lock()
	defer k.driver.mu.Unlock()
	index := offset / blockSize
	hole = len(k.blockLocked(index)) == 0
	for index*blockSize < offset+length && hole == (len(k.blockLocked(index)) == 0) {
		index++
	}
	return min(index*blockSize-offset, length), hole
}

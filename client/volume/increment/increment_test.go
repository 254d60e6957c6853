package increment

import (
	"bytes"
	"context"
	"io"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

// memory is a disk.
type memory []byte

func (m memory) Write(p []byte, offset int64) error {
	copy(m[offset:][:len(p)], p)
	return nil
}

func (m memory) Zero(offset, length int64) error {
	clear(m[offset:][:length])
	return nil
}

const sector = 512

// extents returns the sectors of a disk for which match is true.
func (m memory) extents(match func(offset int) bool) (all []Extent) {
	for offset := 0; offset < len(m); offset += sector {
		if match(offset) {
			all = append(all, Extent{int64(offset), sector})
		}
	}
	return all
}

func (m memory) sparse() Disk {
	return Disk{ReaderAt: bytes.NewReader(m), Size: int64(len(m)), Extents: m.extents(func(offset int) bool {
		return !bytes.Equal(m[offset:][:sector], zeros[:sector])
	})}
}

func indexOf(t require.TestingT, m memory) []byte {
	var index bytes.Buffer
	require.NoError(t, WriteIndex(context.Background(), m.sparse(), &index))
	return index.Bytes()
}

func difference(t require.TestingT, parent []byte, d Disk) (index, increment []byte) {
	x, err := ReadIndex(bytes.NewReader(parent))
	require.NoError(t, err)
	var newIndex, out bytes.Buffer
	require.NoError(t, Compare(context.Background(), d, x, &newIndex, &out))
	return newIndex.Bytes(), out.Bytes()
}

// A disk grows, is written and is zeroed. Each increment must lead to its state, on a disk with other data.
func TestChainGivesTheSameBytes(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		const capacity = 4 * 200 * sector
		var disk memory
		restored, index := memory(bytes.Repeat([]byte{0xff}, capacity)), indexOf(t, nil)
		for range 4 {
			parentSize := len(disk)
			disk = append(disk, make([]byte, sector*rapid.IntRange(max(0, 1-parentSize), 200).Draw(t, "growth"))...)
			before := slices.Clone(disk)
			for range rapid.IntRange(0, 5).Draw(t, "writes") {
				rest := disk[rapid.IntRange(0, len(disk)-1).Draw(t, "offset"):]
				value := rapid.ByteMax(2).Draw(t, "value")
				copy(rest, bytes.Repeat([]byte{value}, rapid.IntRange(1, len(rest)).Draw(t, "length")))
			}
			d := disk.sparse()
			if d.Tracked = rapid.Bool().Draw(t, "tracked"); d.Tracked {
				d.Extents = disk.extents(func(offset int) bool {
					return !bytes.Equal(disk[offset:][:sector], before[offset:][:sector])
				})
			}
			var increment []byte
			index, increment = difference(t, index, d)
			require.True(t, bytes.Equal(indexOf(t, disk), index), "the index differs from that of a full backup")
			size, err := Apply(bytes.NewReader(increment), restored, int64(parentSize), capacity)
			require.NoError(t, err)
			require.True(t, bytes.Equal(disk, restored[:size]))
		}
	})
}

func TestIncrementHasOnlyChangedChunks(t *testing.T) {
	t.Parallel()
	disk := memory(bytes.Repeat([]byte{1}, (Readers+2)*maxTransfer))
	index, all := difference(t, indexOf(t, nil), disk.sparse())
	restored := make(memory, len(disk))
	_, err := Apply(bytes.NewReader(all), restored, 0, int64(len(disk)))
	require.NoError(t, err)
	require.True(t, bytes.Equal(disk, restored))

	disk[5] = 2
	clear(disk[maxTransfer:])
	_, increment := difference(t, index, disk.sparse())
	require.InDelta(t, ChunkSize, len(increment), 100)
}

func FuzzFiles(f *testing.F) {
	disk := memory(bytes.Repeat([]byte{1}, ChunkSize+sector))
	index, increment := difference(f, indexOf(f, nil), disk.sparse())
	f.Add(index)
	f.Add(increment)
	f.Add(increment[:20])
	f.Fuzz(func(t *testing.T, file []byte) {
		_, _ = Apply(bytes.NewReader(file), slices.Clone(disk), 0, int64(len(disk)))
		if x, err := ReadIndex(bytes.NewReader(file)); err == nil && x.Size <= int64(len(disk)) {
			_ = Compare(t.Context(), disk.sparse(), x, io.Discard, io.Discard)
		}
	})
}

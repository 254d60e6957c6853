package rpc

import (
	"bufio"
	"bytes"
	"crypto/rand"
	"encoding/binary"
	"io"
	"testing"

	"github.com/stretchr/testify/require"
)

// The memory for a frame grows with the bytes that arrive, whatever length the sender announces.
func TestFrameMemory(t *testing.T) {
	t.Parallel()
	for _, size := range []int{0, 1, firstPart, firstPart + 1, 1 << 20} {
		data := make([]byte, size)
		_, _ = rand.Read(data)
		read := func(announced int) ([]byte, error) {
			frame := append(binary.AppendUvarint(nil, uint64(announced)), data...)
			return fromServer.readBytes(bufio.NewReader(bytes.NewReader(frame)))
		}
		b, err := read(size)
		require.NoError(t, err)
		require.True(t, bytes.Equal(data, b))
		b, err = read(maxFrame)
		require.ErrorIs(t, err, io.ErrUnexpectedEOF)
		require.LessOrEqual(t, cap(b), firstPart+6*size)
	}
}

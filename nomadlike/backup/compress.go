package backup

import (
	"bytes"
	"cmp"
	"fmt"
	"io"

	"github.com/klauspost/compress/zstd"

	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// compressed is a state in Zstandard's format.
type compressed struct {
	Data []byte `codec:"d"`
	Size int64  `codec:"n"` // of the state
}

// compress returns KindTooLarge if the state or its compressed form is above its limit.
func compress(r state.Reader, stateLimit, dataLimit int64) (compressed, error) {
	var data bytes.Buffer
	z, err := zstd.NewWriter(&limitedWriter{Writer: &data, limit: dataLimit}, zstd.WithEncoderConcurrency(1))
	if err != nil {
		return compressed{}, err
	}
	whole := &limitedWriter{Writer: z, limit: stateLimit}
	err = cmp.Or(r.Persist(whole), z.Close())
	return compressed{data.Bytes(), whole.written}, err
}

func (c compressed) expand() ([]byte, error) {
	if c.Size < 0 || c.Size > MaxStateBytes {
		return nil, fmt.Errorf("the state has %d bytes (want at most %d)", c.Size, int64(MaxStateBytes))
	}
	z, err := zstd.NewReader(bytes.NewReader(c.Data), zstd.WithDecoderConcurrency(1))
	if err != nil {
		return nil, err
	}
	defer z.Close()
	snapshot := make([]byte, c.Size)
	_, err = io.ReadFull(z, snapshot)
	return snapshot, err
}

// limitedWriter refuses a state that could not be restored, before it has used up the server's memory.
type limitedWriter struct {
	io.Writer
	written, limit int64
}

func (w *limitedWriter) Write(p []byte) (int, error) {
	if w.written += int64(len(p)); w.written > w.limit {
		return 0, structs.Errorf(structs.KindTooLarge, "the state is too large to be restored from a file (want at "+
			"most %d GiB, and %d GiB when compressed): stop one server and copy its data directory and root key "+
			"instead", MaxStateBytes>>30, MaxBytes>>30)
	}
	return w.Writer.Write(p)
}

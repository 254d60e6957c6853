package local

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"os"

	"github.com/kilonova-cloud/kilonova/client/volume"
	"github.com/kilonova-cloud/kilonova/client/volume/qemuimg"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// The forms in which the file of a layer goes from one host to another.

// sendSparse writes each extent of a file that has data, followed by that data, and then an empty extent.
func sendSparse(w io.Writer, f *os.File, send func(offset, length int64) error) error {
	for e := (volume.Extent{}); ; {
		var err error
		if e, err = nextData(f, e.Offset+e.Length); err != nil {
			return err
		}
		if err := binary.Write(w, binary.BigEndian, e); err != nil || e.Length == 0 {
			return err
		}
		if err := send(e.Offset, e.Length); err != nil {
			return err
		}
	}
}

// receiveSparse reads what sendSparse writes of a file of a size.
func (d *download) receiveSparse(ctx context.Context, f *os.File, size int64) error {
	for end := int64(0); ; {
		var e volume.Extent
		if err := binary.Read(d.data, binary.BigEndian, &e); err != nil || e.Length == 0 {
			return err
		}
		if e.Offset < end || e.Length < 0 || e.Length > size-e.Offset {
			return fmt.Errorf("invalid extent of %d bytes at %d in a layer of %d", e.Length, e.Offset, size)
		}
		if err := d.receive(ctx, f, e); err != nil {
			return err
		}
		end = e.Offset + e.Length
	}
}

// checkLayer refuses a qcow2 file that others have written, unless it is a plain layer of a disk of a size. It
// erases the name of its backing file.
func checkLayer(f *os.File, size int64) error {
	h, err := qemuimg.ReadHeader(io.NewSectionReader(f, 0, clusterSize))
	if err != nil {
		return err
	}
	plain := h.Incompatible == 0 && 1<<h.ClusterBits == clusterSize
	overlay := h.Incompatible == qemuimg.Subclusters && 1<<h.ClusterBits == qemuimg.OverlayCluster
	if h.Version != 3 || (!plain && !overlay) || h.Size <= 0 || h.Size > size {
		return structs.Errorf(structs.KindInvalid, "the qcow2 file is not a layer of the volume")
	}
	if h.BackingOffset != 0 || h.BackingLength != 0 {
		_, err = f.WriteAt(make([]byte, 12), 8)
	}
	return err
}

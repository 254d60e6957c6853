package redfish

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
)

// The medium has a file of jobSlotSize bytes that begins with jobMarker, uncompressed and within one
// sector. The driver serves the medium with a job in its place, and so needs no program that makes ISO images.
const (
	jobMarker   = "KILONOVA-JOB-SLOT-1\n"
	jobSlotSize = 1024
	sectorSize  = 2048
)

// findJobSlot returns the offset of that file.
func findJobSlot(medium string) (int64, error) {
	f, err := os.Open(medium)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	in, sector := bufio.NewReaderSize(f, 1<<20), make([]byte, sectorSize)
	for offset := int64(0); ; offset += sectorSize {
		if _, err := io.ReadFull(in, sector); errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
			return 0, fmt.Errorf("%s has no place for a job", medium)
		} else if err != nil {
			return 0, err
		}
		if i := bytes.Index(sector, []byte(jobMarker)); i >= 0 {
			return offset + int64(i), nil
		}
	}
}

// withJob returns a medium with text in its slot.
func withJob(medium *os.File, slot int64, text string) (io.ReaderAt, error) {
	marker := make([]byte, len(jobMarker))
	if _, err := medium.ReadAt(marker, slot); err != nil || string(marker) != jobMarker {
		return nil, errors.New("the medium was replaced during the job")
	}
	filled := bytes.Repeat([]byte{'\n'}, jobSlotSize)
	copy(filled, text) // the limits of the settings make it fit
	return overlay{medium, slot, filled}, nil
}

// overlay reads as base does, but has data at offset.
type overlay struct {
	base   io.ReaderAt
	offset int64
	data   []byte
}

// ReadAt implements io.ReaderAt.
func (o overlay) ReadAt(p []byte, at int64) (int, error) {
	n, err := o.base.ReadAt(p, at)
	if from, to := max(at, o.offset), min(at+int64(n), o.offset+int64(len(o.data))); from < to {
		copy(p[from-at:to-at], o.data[from-o.offset:])
	}
	return n, err
}

package fencing

import (
	"bytes"
	"errors"
	"os"
)

// sector is the most that a disk writes whole or not at all.
const sector = 512

// overwrite changes an existing record in place, which needs no new block on most file systems. A record is one
// sector, so a loss of power leaves the old or the new one. Spaces cover the rest of a longer record.
func overwrite(path string, raw []byte) error {
	if len(raw) > sector {
		return errors.ErrUnsupported
	}
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = f.Write(append(raw, bytes.Repeat([]byte(" "), sector-len(raw))...))
	return errors.Join(err, f.Sync(), f.Close())
}

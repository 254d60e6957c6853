package command

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/imagefile"
)

// disk is the data of an upload.
type disk struct {
	*imagefile.Disk
	limit  int64 // bytes that the cloud accepts
	cancel context.CancelCauseFunc
}

// openDisk opens a source and refuses it if its beginning is not that of a disk. format and sum are
// the values of -disk-format and -checksum. The caller closes the disk.
func openDisk(ctx context.Context, name string, stdin io.Reader, format, sum string) (_ *disk, err error) {
	d := &disk{limit: math.MaxInt64}
	ctx, d.cancel = context.WithCancelCause(ctx)
	defer func() {
		if err != nil {
			d.cancel(nil)
		}
	}()
	source, err := openSource(ctx, name, stdin)
	if err != nil {
		return nil, err
	}
	o := imagefile.Options{Format: strings.ToLower(format)}
	if sum != "" {
		o.Sum, err = imagefile.FindChecksum(sum, source.FileName, func(list string) (*imagefile.Source, error) {
			return openSource(ctx, list, strings.NewReader(""))
		})
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil, usagef("invalid -checksum %q (want a SHA-512, SHA-256, SHA-1 or MD5 in hexadecimal, or the path "+
			"or URL of a list of checksums)", sum)
	}
	if err != nil {
		return nil, err
	}
	d.Disk, err = imagefile.Open(ctx, source, o)
	return d, err
}

func (d *disk) close() {
	d.cancel(nil)
	d.Close()
}

// fits returns an error if the cloud does not accept an image of that size.
func (d *disk) fits(size int64) error {
	if size > d.limit {
		return fmt.Errorf("%s is too large: the disk has at least %s, and the project can upload %s "+
			"(`glance usage` shows its quota)", d.Name, byteSize(size), byteSize(d.limit&^(1<<20-1)))
	}
	return nil
}

// copyTo writes the disk to w, and tells progress how many bytes of the source it has read.
func (d *disk) copyTo(w io.Writer, progress func(read int64)) error {
	for buffer := make([]byte, 256<<10); ; {
		n, end := d.Read(buffer)
		if err := d.Err(); err != nil {
			return err
		}
		if err := d.fits(d.Size); err != nil {
			return err
		}
		if _, err := w.Write(buffer[:n]); err != nil {
			return err
		}
		progress(d.Position())
		if end != nil {
			return nil
		}
	}
}

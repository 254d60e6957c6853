package volume

import (
	"context"
	"crypto/sha512"
	"encoding/hex"
	"errors"
	"io"
	"math"
	"os"
	"sort"

	"github.com/kilonova-cloud/kilonova/client/volume/increment"
	"github.com/kilonova-cloud/kilonova/client/volume/qemuimg"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// The file of an index begins with the SHA-512 of the data that it describes. Attempts at a backup read the
// volume at different moments, and the servers keep the first data that reaches them. So an index, and the
// mark of a Tracker, may be of another moment than the data; the SHA-512 then differs.

// newIndexFile returns a scratch file that is positioned after the SHA-512.
func (a *Agent) newIndexFile(id structs.ImageID) (*os.File, error) {
	f, err := a.scratch(id)
	if err != nil {
		return nil, err
	}
	if _, err = f.Seek(sha512.Size, io.SeekStart); err != nil {
		discard(f)
	}
	return f, err
}

// completeIndex writes the SHA-512 of a backup's data to its index, and for a full backup the index itself.
func completeIndex(ctx context.Context, index, data *os.File, format string) error {
	if format != volumes.IncrementFormat {
		if err := indexImage(ctx, data, index); err != nil {
			return err
		}
	}
	sum := sha512.New()
	for offset := int64(0); ctx.Err() == nil; {
		n, err := io.Copy(sum, io.NewSectionReader(data, offset, 64<<20))
		if err != nil {
			return err
		} else if offset += n; n == 0 {
			_, err = index.WriteAt(sum.Sum(nil), 0)
			return err
		}
	}
	return ctx.Err()
}

// parent is the backup that an increment is made from.
type parent struct {
	*increment.Index        // nil if the backup must have all data
	mark             string // that a Tracker has for the moment of Index; "" if that is not certain
	close            func()
}

// openParent returns the index of a backup's parent. That of a full backup can be made from its data.
func (a *Agent) openParent(ctx context.Context, b *volumes.BackupWork) (p parent, err error) {
	if b.ParentIndex != nil {
		f, release, err := a.open(ctx, b.ParentIndex)
		if err != nil {
			return p, err
		}
		sum := make([]byte, sha512.Size)
		if _, err := io.ReadFull(f, sum); err == nil && hex.EncodeToString(sum) == b.Parent.SHA512 {
			if index, err := increment.ReadIndex(f); err == nil {
				return parent{index, string(b.Parent.ID), release}, nil
			}
		}
		release()
	}
	if b.Parent == nil || b.Parent.DiskFormat == volumes.IncrementFormat {
		return parent{close: func() {}}, nil
	}
	data, release, err := a.open(ctx, b.Parent)
	if err != nil {
		return p, err
	}
	defer release()
	f, err := a.scratch(b.IndexID + "-parent")
	if err != nil {
		return p, err
	}
	if err = indexImage(ctx, data, f); err == nil {
		p.Index, err = increment.ReadIndex(io.NewSectionReader(f, 0, math.MaxInt64))
	}
	if p.close = func() { discard(f) }; err != nil {
		p.close()
	}
	return p, err
}

// indexImage writes the index of a qcow2 file that qemuimg.Read has made.
func indexImage(ctx context.Context, image *os.File, index io.Writer) error {
	disk, err := qemuimg.Image(image.Name(), "qcow2")
	if err != nil {
		return err
	}
	ranges, err := qemuimg.Map(ctx, disk)
	if err != nil {
		return err
	}
	d := increment.Disk{ReaderAt: mappedFile{image, ranges}, Extents: withData(ranges)}
	for _, r := range ranges {
		d.Size += r.Length
	}
	return increment.WriteIndex(ctx, d, index)
}

// withData returns the ranges that may have other data than zeros, and joins adjacent ones.
func withData(ranges []qemuimg.Mapping) (extents []increment.Extent) {
	for i, r := range ranges {
		switch {
		case r.Zero:
		case i > 0 && !ranges[i-1].Zero:
			extents[len(extents)-1].Length += r.Length
		default:
			extents = append(extents, increment.Extent{Offset: r.Start, Length: r.Length})
		}
	}
	return extents
}

// mappedFile is the disk in an image file without compression.
type mappedFile struct {
	file   *os.File
	ranges []qemuimg.Mapping
}

// ReadAt reads a range within the disk.
func (m mappedFile) ReadAt(p []byte, offset int64) (n int, err error) {
	i := sort.Search(len(m.ranges), func(i int) bool { return m.ranges[i].Start+m.ranges[i].Length > offset })
	for ; n < len(p) && err == nil; i++ {
		r := m.ranges[i]
		skip := offset + int64(n) - r.Start
		part := p[n:][:min(int64(len(p)-n), r.Length-skip)]
		switch n += len(part); {
		case r.Zero:
			clear(part)
		case r.Offset == nil:
			err = errors.New("the file of the backup is compressed")
		default:
			_, err = m.file.ReadAt(part, *r.Offset+skip)
		}
	}
	return n, err
}

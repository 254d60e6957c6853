package command

import (
	"bufio"
	"bytes"
	"cmp"
	"compress/bzip2"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"slices"
	"strings"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"
	"github.com/ulikunitz/xz"

	"github.com/kilonova-cloud/kilonova/nomadlike/inspect"
)

// disk is the unpacked data of a source.
type disk struct {
	*source
	format     string
	packers    []string  // the compressions and the archive around the disk, the outermost first
	member     *member   // the disk's file in an archive; may be nil
	unfamiliar bool      // the disk is raw only because nothing in it is known
	sum        *checksum // of the source; may be nil
	least      int64     // bytes that the disk has at least, by its headers
	limit      int64     // bytes that the cloud accepts
	size       int64     // bytes that copyTo has written
	trailer    bool      // copyTo has skipped bytes after the last gzip member
	cancel     context.CancelCauseFunc

	packed   *sourceReader
	data     io.Reader
	complete int64        // a disk with fewer bytes is truncated
	finish   func() error // reads what follows the disk in an archive; may be nil
	releases []func()
}

// openDisk opens a source and refuses it if its beginning is not that of a disk. format and sum are
// the values of -disk-format and -checksum. The caller closes the disk.
func openDisk(ctx context.Context, name string, stdin io.Reader, format, sum string) (_ *disk, err error) {
	d := &disk{format: strings.ToLower(format), limit: math.MaxInt64}
	ctx, d.cancel = context.WithCancelCause(ctx)
	defer func() {
		if err != nil {
			d.close()
		}
	}()
	if d.source, err = openSource(ctx, name, stdin); err != nil {
		return nil, err
	}
	d.packed = &sourceReader{r: d.source}
	if sum != "" {
		if d.sum, err = findChecksum(ctx, sum, d.fileName); err != nil {
			return nil, err
		}
		d.packed.r = io.TeeReader(d.source, d.sum)
	}
	d.data = d.packed
	head, err := d.peek()
	if err != nil {
		return nil, d.readError(err)
	}
	if inspect.IsBootFile(d.format) || inspect.Format(head) != inspect.Raw {
		return d, d.identify(head)
	}
	head, err = d.unpack(head, d.packed)
	if err != nil {
		return nil, d.readError(err)
	}
	if d.wantsMember(head) {
		head, err = d.extract(head)
	}
	if err != nil {
		return nil, err
	}
	return d, d.identify(head)
}

func (d *disk) close() {
	d.cancel(nil)
	for _, release := range d.releases {
		release()
	}
}

// isPlainFile reports whether the data is that of a regular file, which can be read in any order.
func (d *disk) isPlainFile() bool { return d.file != nil && len(d.packers) == 0 }

// isCalledRaw reports whether the user has named a format that stands for plain bytes.
func (d *disk) isCalledRaw() bool {
	return d.format == inspect.Raw || d.format == "ami" || inspect.IsBootFile(d.format)
}

// packing names the packers, such as "gzip and tar".
func (d *disk) packing() string { return strings.Join(d.packers, " and ") }

// peek returns the beginning of the data without consuming it.
func (d *disk) peek() (head []byte, err error) {
	head, d.data, err = peek(d.data)
	return head, err
}

// peek returns the beginning of r, and a reader of all of it.
func peek(r io.Reader) (head []byte, all io.Reader, err error) {
	head, err = io.ReadAll(io.LimitReader(r, inspect.HeadSize))
	return head, io.MultiReader(bytes.NewReader(head), r), err
}

// unpack puts a decompressor before the data if it needs one, and returns the new beginning. The data
// comes from input, which is the source or a member of its archive.
func (d *disk) unpack(head []byte, input *sourceReader) (_ []byte, err error) {
	compression, packed := inspect.Compression(head), bufio.NewReaderSize(d.data, 1<<20)
	switch compression {
	case inspect.Gzip:
		d.data, err = gzip.NewReader(packed)
		d.data = &gzipMembers{d.data, packed, &d.trailer}
	case inspect.Bzip2:
		d.data = bzip2.NewReader(packed)
	case inspect.XZ:
		d.data, err = xz.NewReader(packed)
		d.data = io.MultiReader(d.data, xzFooter{input})
		if d.isPlainFile() {
			d.least = xzSize(d.file, d.total)
		}
	case inspect.Zstd:
		var z *zstd.Decoder // without goroutines, which would share the source with copyTo
		z, err = zstd.NewReader(packed, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(1<<31))
		if err == nil {
			d.data, d.releases = z, append(d.releases, z.Close)
		}
		if h := new(zstd.Header); h.Decode(head) == nil && h.HasFCS {
			d.least = int64(min(h.FrameContentSize, math.MaxInt64))
		}
	default:
		return head, nil
	}
	d.packers = append(d.packers, compression)
	if err != nil {
		return nil, err
	}
	return d.peek()
}

// gzipMembers skips what follows the last member, as gunzip does: padding, or a vendor's signature.
type gzipMembers struct {
	unpacked, packed io.Reader
	skipped          *bool
}

func (g *gzipMembers) Read(p []byte) (int, error) {
	n, err := g.unpacked.Read(p)
	if errors.Is(err, gzip.ErrHeader) {
		*g.skipped = true
		_, err = io.Copy(io.Discard, g.packed) // the checksum covers it
		err = cmp.Or(err, io.EOF)
	}
	return n, err
}

// xzSize returns the unpacked size of the last stream in an xz file by its index, or 0.
func xzSize(file *os.File, size int64) (unpacked int64) {
	footer := make([]byte, 12)
	if _, err := file.ReadAt(footer, size-12); err != nil || !bytes.HasSuffix(footer, []byte(xzEnd)) {
		return 0
	}
	length := (int64(binary.LittleEndian.Uint32(footer[4:])) + 1) * 4
	index := bufio.NewReader(io.NewSectionReader(file, size-12-length+1, length-1))
	blocks, err := binary.ReadUvarint(index)
	for ; err == nil && blocks > 0; blocks-- {
		var n uint64
		if _, err = binary.ReadUvarint(index); err == nil { // the packed size
			n, err = binary.ReadUvarint(index)
		}
		unpacked += int64(n)
	}
	if err != nil {
		return 0
	}
	return max(unpacked, 0)
}

// identify finds the format. It refuses what is no disk, unless the user has named a format that
// stands for plain bytes.
func (d *disk) identify(head []byte) error {
	found, name := inspect.Format(head), strings.ToLower(d.fileName)
	if d.member != nil {
		name = strings.ToLower(d.member.name)
	}
	if len(d.packers) == 0 {
		d.least = max(d.least, d.total)
	}
	d.unfamiliar = d.format == "" && found == inspect.Raw && !inspect.HasLayout(head)
	if !d.isCalledRaw() {
		if what, remedy := inspect.NoDisk(head); found == inspect.Raw && what != "" {
			if len(d.packers) > 0 {
				what += " inside " + d.packing()
			}
			return fmt.Errorf("%s is %s, not a disk image: %s", d.name, what, remedy)
		}
		d.complete = inspect.LeastSize(head)
		d.least = max(d.least, d.complete)
	}
	if d.isPlainFile() { // all of it can be checked before the upload
		info, err := inspect.Inspect(d.file, d.total)
		if err != nil {
			return err
		}
		if info.Unsafe != "" {
			return fmt.Errorf("%s %s", d.name, info.Unsafe)
		}
		d.format = cmp.Or(d.format, info.Formats[0])
		return d.checkComplete(d.total)
	}
	if found == inspect.Raw && (strings.HasSuffix(name, ".vhd") || strings.Contains(name, ".vhd.")) {
		found = inspect.VHD // a fixed one has its signature at the end
	}
	d.format = cmp.Or(d.format, found)
	return nil
}

func (d *disk) checkComplete(size int64) error {
	if size < d.complete {
		return fmt.Errorf("%s is truncated: the disk has %d bytes, but its partition table or file system needs %d",
			d.name, size, d.complete)
	}
	return nil
}

// fits returns an error if the cloud does not accept an image of that size.
func (d *disk) fits(size int64) error {
	if size > d.limit {
		return fmt.Errorf("%s is too large: the disk has at least %s, and the project can upload %s "+
			"(`glance usage` shows its quota)", d.name, byteSize(size), byteSize(d.limit&^(1<<20-1)))
	}
	return nil
}

// copyTo writes the disk to w, and tells progress how many bytes of the source it has read. It fails
// after the last byte if the checksum is wrong.
func (d *disk) copyTo(w io.Writer, progress func(read int64)) error {
	for buffer := make([]byte, 256<<10); ; {
		n, err := d.data.Read(buffer)
		if err != nil && !errors.Is(err, io.EOF) {
			return d.readError(err)
		}
		d.size += int64(n)
		if err := d.fits(d.size); err != nil {
			return err
		}
		if _, err := w.Write(buffer[:n]); err != nil {
			return err
		}
		progress(d.position())
		if err != nil {
			break
		}
	}
	if d.finish != nil {
		if err := d.finish(); err != nil {
			return err
		}
	}
	if d.packed.err != nil { // a decompressor may take it for the end
		return d.packed.err
	}
	if err := d.checkComplete(d.size); err != nil || d.sum == nil {
		return err
	}
	return d.sum.verify(d.name)
}

// position returns how many bytes of the source are done. A zip archive is not read through d.packed.
func (d *disk) position() int64 {
	if !slices.Contains(d.packers, inspect.Zip) {
		return d.packed.count
	}
	share := float64(d.size) / float64(max(d.size, d.member.size, 1))
	return int64(share * float64(cmp.Or(d.total, d.packed.count)))
}

// readError names the cause of a failed read: the source, or its packed data. It returns nil for nil.
func (d *disk) readError(err error) error {
	switch {
	case err == nil:
		return nil
	case d.packed.err != nil:
		return d.packed.err
	case errors.Is(err, errZipMethod):
		return fmt.Errorf("%s %w", d.name, err)
	case errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, io.EOF):
		return fmt.Errorf("%s is truncated: its %s data ends too early", d.name, d.packing())
	}
	return fmt.Errorf("%s is damaged or truncated: cannot unpack %s: %w", d.name, d.packing(), err)
}

const xzEnd = "YZ"

// xzFooter is an empty reader that fails unless the source has ended with the footer of an xz stream.
// The library accepts a stream that is cut between two blocks.
type xzFooter struct{ source *sourceReader }

func (f xzFooter) Read([]byte) (int, error) {
	if f.source.end != xzEnd {
		return 0, io.ErrUnexpectedEOF
	}
	return 0, io.EOF
}

// sourceReader keeps what a decompressor hides about its input.
type sourceReader struct {
	r     io.Reader
	count int64
	err   error  // other than io.EOF
	end   string // the last two bytes before a padding of zeros
}

func (s *sourceReader) Read(p []byte) (int, error) {
	n, err := s.r.Read(p)
	s.count += int64(n)
	data := bytes.TrimRight(p[:n], "\x00")
	s.end += string(data[max(len(data)-2, 0):])
	s.end = s.end[max(len(s.end)-2, 0):]
	if err != nil && !errors.Is(err, io.EOF) {
		s.err = err
	}
	return n, err
}

// Package imagefile reads disks as they are published: compressed, in archives, with lists of
// checksums. It also knows where distributions publish theirs.
package imagefile

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"
	"github.com/mikelolasagasti/xz"

	"github.com/kilonova-cloud/kilonova/nomadlike/inspect"
)

// Source is a file, an upload or a download.
type Source struct {
	io.Reader
	Name     string   // for messages; without the secrets of a URL
	FileName string   // without the directory; may be ""
	Total    int64    // in bytes; 0 if unknown
	File     *os.File // set for a regular file
}

// Options say how to read a source.
type Options struct {
	Format string    // of the disk; "" detects it
	Sum    *Checksum // of the source; may be nil
	// MaxBytes, unless it is 0, is for the data of strangers. It limits the output of each decompressor.
	// It also limits their memory, and refuses zip archives, which need a temporary file.
	MaxBytes int64
}

// The largest dictionary of xz or zstd in bytes, with and without Options.MaxBytes. The first is
// enough for all their levels.
const (
	limitedWindow = 128 << 20
	largestWindow = 1 << 31
)

// Disk is the unpacked data of a source. Its Format is never empty.
type Disk struct {
	*Source
	Options
	Unfamiliar bool  // the disk is raw only because nothing in it is known
	Least      int64 // bytes that the disk has at least, by its headers
	Size       int64 // bytes that Read has returned
	Trailer    bool  // Read has skipped bytes after the last gzip member

	ctx      context.Context
	packers  []string // the compressions and the archive around the disk, the outermost first
	member   *member  // the disk's file in an archive; may be nil
	packed   *sourceReader
	data     io.Reader
	complete int64        // a disk with fewer bytes is truncated
	finish   func() error // reads what follows the disk in an archive; may be nil
	ended    error        // the last result of Read
	releases []func()
}

// Open refuses a source if its beginning is not that of a disk. The caller closes the disk and the source.
func Open(ctx context.Context, source *Source, o Options) (_ *Disk, err error) {
	d := &Disk{Source: source, Options: o, ctx: ctx, packed: &sourceReader{r: source}}
	defer func() {
		if err != nil {
			d.Close()
		}
	}()
	if d.Sum != nil {
		d.packed.r = io.TeeReader(source, d.Sum)
	}
	d.data = d.packed
	head, err := d.peek()
	if err != nil {
		return nil, d.readError(err)
	}
	if inspect.IsBootFile(d.Format) || inspect.Format(head) != inspect.Raw {
		return d, d.identify(head)
	}
	head, err = d.unpack(head)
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

// Close releases the decompressors and temporary files.
func (d *Disk) Close() {
	for _, release := range d.releases {
		release()
	}
}

// isPlainFile reports whether the data is that of a regular file, which can be read in any order.
func (d *Disk) isPlainFile() bool { return d.File != nil && len(d.packers) == 0 }

// isCalledRaw reports whether the user has named a format that stands for plain bytes.
func (d *Disk) isCalledRaw() bool {
	return d.Format == inspect.Raw || d.Format == "ami" || inspect.IsBootFile(d.Format)
}

// Packing names the packers, such as "gzip and tar".
func (d *Disk) Packing() string { return strings.Join(d.packers, " and ") }

// peek returns the beginning of the data without consuming it.
func (d *Disk) peek() (head []byte, err error) {
	head, d.data, err = peek(d.data)
	return head, err
}

// peek returns the beginning of r, and a reader of all of it.
func peek(r io.Reader) (head []byte, all io.Reader, err error) {
	head, err = io.ReadAll(io.LimitReader(r, inspect.HeadSize))
	return head, io.MultiReader(bytes.NewReader(head), r), err
}

// unpack puts a decompressor before the data if it needs one, and returns the new beginning.
func (d *Disk) unpack(head []byte) ([]byte, error) {
	compression, packed := inspect.Compression(head), bufio.NewReaderSize(d.data, 1<<20)
	window := uint32(largestWindow)
	if d.MaxBytes > 0 {
		window = limitedWindow
	}
	unpacked, err := inspect.Decompress(compression, packed, window)
	if errors.Is(err, errors.ErrUnsupported) {
		return head, nil
	}
	d.packers = append(d.packers, compression)
	if err != nil {
		return nil, err
	}
	d.data = unpacked
	d.releases = append(d.releases, func() { _ = unpacked.Close() })
	switch compression {
	case inspect.Gzip:
		d.data = &gzipMembers{unpacked, packed, &d.Trailer}
	case inspect.XZ:
		if d.File != nil && len(d.packers) == 1 {
			d.Least = xzSize(d.File, d.Total)
		}
	case inspect.Zstd:
		if h := new(zstd.Header); h.Decode(head) == nil && h.HasFCS {
			d.Least = int64(min(h.FrameContentSize, math.MaxInt64))
		}
	}
	if d.MaxBytes > 0 {
		d.data = &bounded{disk: d, r: d.data}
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
func (d *Disk) identify(head []byte) error {
	found, name := inspect.Format(head), strings.ToLower(d.FileName)
	if d.member != nil {
		name = strings.ToLower(d.member.name)
	}
	if len(d.packers) == 0 {
		d.Least = max(d.Least, d.Total)
	}
	d.Unfamiliar = d.Format == "" && found == inspect.Raw && !inspect.HasLayout(head)
	if !d.isCalledRaw() {
		if what, remedy := inspect.NoDisk(head); found == inspect.Raw && what != "" {
			if len(d.packers) > 0 {
				what += " inside " + d.Packing()
			}
			return fmt.Errorf("%s is %s, not a disk image: %s", d.Name, what, remedy)
		}
		d.complete = inspect.LeastSize(head)
		d.Least = max(d.Least, d.complete)
	}
	if damage := inspect.Misnamed(d.unpackedName(name), head); damage != "" && !inspect.IsBootFile(d.Format) {
		return fmt.Errorf("%s %s: download or copy it again", d.Name, damage)
	}
	if d.isPlainFile() { // all of it can be checked before the upload
		info, err := inspect.Inspect(d.File, d.Total)
		if err != nil {
			return err
		}
		if info.Unsafe != "" {
			return fmt.Errorf("%s %s", d.Name, info.Unsafe)
		}
		d.Format = cmp.Or(d.Format, info.Formats[0])
		return d.checkComplete(d.Total)
	}
	if found == inspect.Raw && (strings.HasSuffix(name, ".vhd") || strings.Contains(name, ".vhd.")) {
		found = inspect.VHD // a fixed one has its signature at the end
	}
	d.Format = cmp.Or(d.Format, found)
	return nil
}

// unpackedName returns the name of a file without the suffix of the compression that Open has removed.
func (d *Disk) unpackedName(name string) string {
	if len(d.packers) == 0 || slices.Contains([]string{inspect.Tar, inspect.Zip}, d.packers[len(d.packers)-1]) {
		return name
	}
	return strings.TrimSuffix(name, path.Ext(name))
}

func (d *Disk) checkComplete(size int64) error {
	if size < d.complete {
		return fmt.Errorf("%s is truncated: the disk has %d bytes, but its partition table or file system needs %d",
			d.Name, size, d.complete)
	}
	return nil
}

// Read returns the data of the disk. It fails in place of io.EOF if the source is truncated or has
// another checksum.
func (d *Disk) Read(p []byte) (int, error) {
	if d.ended != nil {
		return 0, d.ended
	}
	n, err := d.data.Read(p)
	d.Size += int64(n)
	if errors.Is(err, io.EOF) {
		d.ended = cmp.Or(d.checkEnd(), io.EOF)
	} else {
		d.ended = d.readError(err)
	}
	return n, d.ended
}

// Err returns the error with which Read has failed, or nil.
func (d *Disk) Err() error {
	if d.ended == io.EOF {
		return nil
	}
	return d.ended
}

func (d *Disk) checkEnd() error {
	if d.finish != nil {
		if err := d.finish(); err != nil {
			return err
		}
	}
	if d.packed.err != nil { // a decompressor may take it for the end
		return d.packed.err
	}
	if err := d.checkComplete(d.Size); err != nil || d.Sum == nil {
		return err
	}
	return d.Sum.verify(d.Name)
}

// Position returns how many bytes of the source are done. A zip archive is not read through d.packed.
func (d *Disk) Position() int64 {
	if !slices.Contains(d.packers, inspect.Zip) {
		return d.packed.count
	}
	share := float64(d.Size) / float64(max(d.Size, d.member.size, 1))
	return int64(share * float64(cmp.Or(d.Total, d.packed.count)))
}

// readError names the cause of a failed read: the source, or its packed data. It returns nil for nil.
func (d *Disk) readError(err error) error {
	switch {
	case err == nil:
		return nil
	case d.packed.err != nil:
		return d.packed.err
	case errors.Is(err, xz.ErrMemlimit) || errors.Is(err, zstd.ErrWindowSizeExceeded):
		return fmt.Errorf("%s needs too much memory for %s: unpack it first", d.Name, d.Packing())
	case errors.Is(err, errZipMethod) || errors.Is(err, errTooLarge):
		return fmt.Errorf("%s %w", d.Name, err)
	case errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, io.EOF) || errors.Is(err, xz.ErrBuf):
		return fmt.Errorf("%s is truncated: its %s data ends too early", d.Name, d.Packing())
	}
	return fmt.Errorf("%s is damaged or truncated: cannot unpack %s: %w", d.Name, d.Packing(), err)
}

const xzEnd = "YZ"

// bounded ends a decompressor, which can work for hours on a few bytes of input.
type bounded struct {
	disk  *Disk
	r     io.Reader
	count int64
}

func (b *bounded) Read(p []byte) (int, error) {
	if err := context.Cause(b.disk.ctx); err != nil {
		return 0, err
	}
	n, err := b.r.Read(p)
	b.count += int64(n)
	if b.count > b.disk.MaxBytes {
		return 0, errTooLarge
	}
	return n, err
}

var errTooLarge = errors.New("is too large when it is unpacked")

// sourceReader keeps what a decompressor hides about its input.
type sourceReader struct {
	r     io.Reader
	count int64
	err   error // other than io.EOF
}

func (s *sourceReader) Read(p []byte) (int, error) {
	n, err := s.r.Read(p)
	s.count += int64(n)
	if err != nil && !errors.Is(err, io.EOF) {
		s.err = err
	}
	return n, err
}

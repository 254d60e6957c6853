package imagefile

import (
	"archive/tar"
	"archive/zip"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/inspect"
	"github.com/kilonova-cloud/kilonova/plugins/diskspace"
)

// member is a regular file in an archive. Its name is only shown, and never opened.
type member struct {
	name string
	size int64
	head []byte
	data io.Reader // from its first byte on
}

// nextMember returns the next member of an archive, or io.EOF. That ends the data of the previous one.
type nextMember func() (*member, error)

func newMember(name string, size int64, data io.Reader) (_ *member, err error) {
	m := &member{name: name, size: size}
	m.head, m.data, err = peek(data)
	return m, err
}

// leastRawMember tells raw disks from boot sectors and firmware variables, which have similar names.
const leastRawMember = 1 << 20

func (m *member) isDisk() bool {
	if inspect.Compression(m.head) != "" { // an OVA may compress each disk
		return inspect.HasDiskSuffix(strings.TrimSuffix(m.name, path.Ext(m.name)))
	}
	if inspect.Format(m.head) != inspect.Raw {
		return !inspect.IsDescriptor(m.head) // the disk is the extent beside it
	}
	what, _ := inspect.NoDisk(m.head)
	return what == "" && m.size >= leastRawMember && (inspect.HasDiskSuffix(m.name) || inspect.HasLayout(m.head))
}

// nextDisk returns the next member that is a disk, or nil.
func (next nextMember) nextDisk() (*member, error) {
	for {
		m, err := next()
		switch {
		case errors.Is(err, io.EOF):
			return nil, nil
		case err != nil:
			return nil, err
		case m.isDisk():
			return m, nil
		}
	}
}

func tarMembers(r io.Reader) nextMember {
	archive := tar.NewReader(r)
	return func() (*member, error) {
		for {
			h, err := archive.Next()
			if err != nil {
				return nil, err
			}
			if h.FileInfo().Mode().IsRegular() {
				return newMember(h.Name, h.Size, archive)
			}
		}
	}
}

// wholeBlocks fails if a tar archive ends within a block. The library takes a cut in the padding of a
// member for the end.
type wholeBlocks struct {
	r     io.Reader
	count int64
}

func (w *wholeBlocks) Read(p []byte) (int, error) {
	const block = 512
	n, err := w.r.Read(p)
	w.count += int64(n)
	if errors.Is(err, io.EOF) && w.count%block != 0 {
		err = io.ErrUnexpectedEOF
	}
	return n, err
}

// zipEncrypted is the flag of a member that needs a password.
const zipEncrypted = 1

func zipMembers(archive *zip.Reader) nextMember {
	files := slices.DeleteFunc(slices.Clone(archive.File), func(f *zip.File) bool { return !f.Mode().IsRegular() })
	return func() (*member, error) {
		if len(files) == 0 {
			return nil, io.EOF
		}
		f := files[0]
		files = files[1:]
		data, err := f.Open() // holds nothing that must be closed
		if f.Flags&zipEncrypted != 0 || errors.Is(err, zip.ErrAlgorithm) {
			return nil, errZipMethod
		}
		if err != nil {
			return nil, err
		}
		return newMember(f.Name, f.FileInfo().Size(), data)
	}
}

var errZipMethod = errors.New("is a zip archive with a password, or with another method than deflate: extract the " +
	"disk from it first")

// wantsMember reports whether the data is an archive from which to take the disk. Called raw, a tar
// archive may be the root of a container.
func (d *Disk) wantsMember(head []byte) bool {
	switch inspect.Archive(head) {
	case inspect.Zip:
		return true
	case inspect.Tar:
		return !d.isCalledRaw() || inspect.IsPackedMachine(head)
	}
	return false
}

// Member returns the name of the disk's file in an archive, or "".
func (d *Disk) Member() string { return cmp.Or(d.member, &member{}).name }

// extract replaces the data by that of the only disk in an archive, and returns the new beginning.
func (d *Disk) extract(head []byte) ([]byte, error) {
	seekable := d.isPlainFile()
	kind, archive := inspect.Archive(head), d.data
	d.packers = append(d.packers, kind)
	next := tarMembers(&wholeBlocks{r: archive})
	// A second pass finds a second disk before the upload. A stream shows it only after the first one.
	var preview nextMember
	switch {
	case kind == inspect.Zip && d.MaxBytes > 0:
		return nil, fmt.Errorf("%s is a zip archive: extract the disk from it first, or use `kilonova image create`",
			d.Name)
	case kind == inspect.Zip:
		z, err := d.openZip(seekable)
		if err != nil {
			return nil, err
		}
		next, preview = zipMembers(z), zipMembers(z)
	case seekable:
		preview = tarMembers(io.NewSectionReader(d.File, 0, d.Total))
	}
	var sums manifest
	next = sums.watch(next)
	m, err := next.nextDisk()
	if err != nil {
		return nil, d.readError(err)
	}
	if m == nil {
		return nil, d.noDiskIn(kind)
	}
	d.member, d.data = m, sums.measure(m)
	if d.MaxBytes > 0 { // a sparse member can be far larger than its archive
		d.data = &bounded{disk: d, r: d.data}
	}
	d.Least = m.size
	if preview != nil {
		_, _ = preview.nextDisk() // m, which was read without an error
		if err := d.checkLast(preview); err != nil {
			return nil, err
		}
	}
	d.finish = func() error { return cmp.Or(d.checkLast(next), d.skipRest(kind, archive), sums.verify(m, d.Name)) }
	if inspect.Compression(m.head) == "" {
		return m.head, nil
	}
	d.Least = 0
	head, err = d.unpack(m.head)
	return head, d.readError(err)
}

func (d *Disk) noDiskIn(kind string) error {
	remedy := "extract the disk from it first"
	if kind == inspect.Tar {
		remedy += ", or give -disk-format raw for the root of a container"
	}
	return fmt.Errorf("%s is a %s archive, and no file in it looks like a disk image: %s", d.Name, kind, remedy)
}

// checkLast returns an error if the rest of an archive has another disk.
func (d *Disk) checkLast(rest nextMember) error {
	other, err := rest.nextDisk()
	if other == nil {
		return d.readError(err)
	}
	return fmt.Errorf("%s has several disks, such as %q and %q, and an image has one: extract the one that you "+
		"want, or bring in the whole machine with `kilonova instance import`", d.Name, d.member.name, other.name)
}

// skipRest reads the source to its end, for its checksum and for that of its compression.
func (d *Disk) skipRest(kind string, archive io.Reader) error {
	if kind == inspect.Zip && d.Sum == nil { // each member has its own
		return nil
	}
	_, err := io.Copy(io.Discard, archive)
	return d.readError(err)
}

// reserving is a temporary file that leaves the reserve of its disk free.
type reserving struct{ file *os.File }

func (r reserving) Write(p []byte) (int, error) {
	if err := diskspace.Check(os.TempDir(), int64(len(p))); err != nil {
		return 0, &fs.PathError{Op: "write", Path: r.file.Name(), Err: err}
	}
	return r.file.Write(p)
}

// openZip reads the directory of a zip archive. That is at its end, so a stream goes to a temporary file.
func (d *Disk) openZip(seekable bool) (*zip.Reader, error) {
	file, size := d.File, d.Total
	if !seekable {
		var err error
		file, err = os.CreateTemp("", "kilonova-image-*.zip")
		if err != nil {
			return nil, fmt.Errorf("a zip archive needs a temporary file: %w", err)
		}
		d.releases = append(d.releases, func() {
			_ = file.Close()
			_ = os.Remove(file.Name())
		})
		size, err = io.Copy(reserving{file}, d.data)
		if d.packed.err == nil && errors.As(err, new(*fs.PathError)) {
			return nil, fmt.Errorf("a zip archive needs a temporary file: %w", err)
		}
		if err != nil {
			return nil, d.readError(err)
		}
	}
	z, err := zip.NewReader(file, size)
	return z, d.readError(err)
}

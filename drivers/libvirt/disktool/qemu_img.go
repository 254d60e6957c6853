package disktool

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/domain"
	"github.com/kilonova-cloud/kilonova/plugins/confine"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
	"github.com/kilonova-cloud/kilonova/plugins/plainfile"
)

// QemuImg is the path of the program that makes and converts disks.
type QemuImg string

// ImageInfo is what qemu-img says of an image, as far as it matters here.
type ImageInfo struct {
	VirtualSize    int64  `json:"virtual-size"` // bytes
	BackingFile    string `json:"backing-filename"`
	BackingFormat  string `json:"backing-filename-format"`
	Encrypted      bool   `json:"encrypted"`
	FormatSpecific struct {
		Data struct {
			DataFile string `json:"data-file"`
		} `json:"data"`
	} `json:"format-specific"`
}

// Info reads the header of a file in the stated format. It opens no backing file.
func (q QemuImg) Info(ctx context.Context, path, format string) (*ImageInfo, error) {
	ctx, cancel := context.WithTimeout(ctx, confine.HeaderTimeout)
	defer cancel()
	command := confine.Command(string(q), "info", "--output=json", "-f", format)
	var stdout, stderr bytes.Buffer
	command.Stdout, command.Stderr = &stdout, &stderr
	if err := command.RunOn(ctx, path, ""); err != nil {
		return nil, failure(ctx, string(q), err, stderr.String())
	}
	info := &ImageInfo{}
	if err := json.Unmarshal(stdout.Bytes(), info); err != nil {
		return nil, fmt.Errorf("qemu-img's answer is not understood: %w", err)
	}
	return info, nil
}

// Inspect reads the header of an image. An image that points at other files is refused: they would
// be files of the host, chosen by whoever made the image.
func (q QemuImg) Inspect(ctx context.Context, image *driver.Image) (*ImageInfo, error) {
	if _, err := os.Stat(image.Path); err != nil {
		return nil, driver.Errorf(driver.KindInvalid, "image %s: its file cannot be read: %v", image.ID, err)
	}
	info, err := q.Info(ctx, image.Path, image.Format)
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	if err != nil {
		return nil, driver.Errorf(driver.KindInvalid, "image %s: %s is no %s image: %v", image.ID, image.Path,
			image.Format, err)
	}
	if other := info.BackingFile + info.FormatSpecific.Data.DataFile; other != "" {
		return nil, driver.Errorf(driver.KindInvalid, "image %s refers to another file (%s), which is not "+
			"allowed; flatten it with: qemu-img convert", image.ID, other)
	}
	return info, nil
}

// Size returns the bytes that a guest sees of a disk.
func (q QemuImg) Size(ctx context.Context, d *domain.Disk) (int64, error) {
	info, err := q.Info(ctx, d.Path, d.Format)
	if err != nil {
		return 0, err
	}
	return info.VirtualSize, nil
}

// Create makes a qcow2 file, as an overlay on base unless that is nil.
func (q QemuImg) Create(ctx context.Context, d *domain.Disk, size int64, base *domain.Disk) (err error) {
	args := []string{"create", "-q", "-f", "qcow2"}
	if base != nil {
		args = append(args, "-u", "-F", base.Format, "-b", base.Path) // -u: without opening the base
	}
	if d.Secret != "" { // the key is random, so its derivation may be short
		args = append(args, "-o", "encrypt.format=luks,encrypt.iter-time=10,encrypt.key-secret="+secretID)
	}
	// QEMU times the derivation, and gives up if the kernel has accounted no CPU time to it yet.
	for range 10 {
		if err := plainfile.Touch(d.Path); err != nil { // each time, because QEMU removes it when it gives up
			return err
		}
		err = q.run(ctx, d, nil, fileNode(d.Path), append(args, "--", d.Path, fmt.Sprint(size)))
		if err == nil || !strings.Contains(err.Error(), "accurate CPU usage") {
			break
		}
	}
	return err
}

// secretID is the name under which qemu-img knows the key of a disk.
const secretID = "key"

// run executes a command that reads one node, if any, and writes another. It passes the key of a disk through a
// pipe, so that no file has it.
func (q QemuImg) run(ctx context.Context, d *domain.Disk, from, to confine.Node, args []string) error {
	key, err := keyArguments(d)
	if err != nil {
		return err
	}
	p := newProgram(string(q), slices.Insert(slices.Clone(args), 1, key...)...)
	p.Stdin = bytes.NewReader(d.Key)
	p.MayRead(from)
	p.MayWrite(to)
	return p.run(ctx)
}

// keyArguments make a program read the key of a disk, if it has one, from its standard input.
func keyArguments(d *domain.Disk) ([]string, error) {
	switch {
	case d.Secret == "" && d.Pool == nil:
		return nil, nil
	case d.Key == nil:
		return nil, unknownKey(d)
	}
	return []string{"--object", "secret,file=/dev/stdin,id=" + secretID}, nil
}

func unknownKey(d *domain.Disk) error {
	return driver.Errorf(driver.KindConflict, "the key of the disk %s is not known", d.Path)
}

// CopyTo writes the content of a disk to a new file that needs no other. The copy of an encrypted disk
// is a qcow2 file with the same key.
func (q QemuImg) CopyTo(ctx context.Context, from *domain.Disk, path, format string) error {
	if from.Secret != "" {
		return q.CopyWithKey(ctx, from, path, from.Key)
	}
	return q.withNode(ctx, from, func(n confine.Node) error {
		if err := plainfile.Touch(path); err != nil {
			return err
		}
		return q.run(ctx, from, n, fileNode(path), []string{"convert", "-q", "-O", format, "--", confine.Name(n), path})
	})
}

// CopyWithKey writes the content of a disk to a new qcow2 file that is encrypted with key.
func (q QemuImg) CopyWithKey(ctx context.Context, from *domain.Disk, path string, key []byte) error {
	to := domain.EncryptedFile(path, key)
	size, err := q.Size(ctx, from)
	if err == nil {
		err = q.Create(ctx, to, size, nil)
	}
	if err != nil {
		return err
	}
	return q.CopyInto(ctx, from, to)
}

// CopyInto writes the content of a disk to the beginning of a new disk without a base. If from
// is encrypted, to must be too, with any key.
func (q QemuImg) CopyInto(ctx context.Context, from, to *domain.Disk) error {
	args := []string{"convert", "-q", "-n", "-O", to.Format}
	if !to.Block {
		args = append(args, "--target-is-zero")
	}
	if from.Secret != "" {
		return q.copyEncrypted(ctx, from, to, args)
	}
	write := func(n confine.Node) error {
		return q.run(ctx, to, n, nodeOf(to), append(args, "--", confine.Name(n), ChainOf(to)))
	}
	if from.Format == "raw" || from.Base != nil {
		return q.withNode(ctx, from, write)
	}
	// It may be a user's image.
	if err := checkDataFile(from); err != nil {
		return err
	}
	return confine.Export(ctx, from.Path, from.Format, write)
}

// copyEncrypted runs a conversion that gets the key of each disk through a pipe of its own.
func (q QemuImg) copyEncrypted(ctx context.Context, from, to *domain.Disk, args []string) error {
	if to.Secret == "" {
		return driver.Errorf(driver.KindInvalid, "the disk %s is encrypted, and its copy would not be", from.Path)
	}
	if from.Key == nil {
		return unknownKey(from)
	}
	p := newProgram(string(q), args...)
	defer func() { _ = p.Close() }() // run has reported it, unless open has failed
	return p.open(ctx, q, Source{Disk: from}, func(source confine.Node) error {
		target := nodeOf(to)
		p.complete(target, to.Key)
		p.MayWrite(target)
		p.Args = append(p.Args, "--", confine.Name(source), confine.Name(target))
		return p.run(ctx)
	})
}

// Resize gives a disk a new size in bytes.
func (q QemuImg) Resize(ctx context.Context, d *domain.Disk, size int64) error {
	return q.runOn(ctx, d, []string{"resize", "-q"}, fmt.Sprint(size))
}

// Check frees the clusters that a crash has leaked in a qcow2 file. It fails if the file is damaged.
func (q QemuImg) Check(ctx context.Context, d *domain.Disk) error {
	return q.runOn(ctx, d, []string{"check", "-q", "-r", "leaks"})
}

// runOn runs a command on a disk, which is its first argument, without the disk's base.
func (q QemuImg) runOn(ctx context.Context, d *domain.Disk, command []string, args ...string) error {
	if err := checkDataFile(d); err != nil {
		return err
	}
	top := *d
	top.Base = nil
	return q.run(ctx, d, nil, nodeOf(&top), slices.Concat(command, []string{"--", ChainOf(&top)}, args))
}

// withNode calls use with the node of a disk and its base. The base is a user's image, so only a confined
// program parses it.
func (q QemuImg) withNode(ctx context.Context, d *domain.Disk, use func(confine.Node) error) error {
	if err := checkDataFile(d); err != nil {
		return err
	}
	if d.Base == nil || d.Base.Format == "raw" {
		return use(nodeOf(d))
	}
	// QEMU adds the path in a header to the options of the backing node, unless they have a path themselves.
	// An empty layer in between has one, and none in its header.
	dir, err := os.MkdirTemp("", "kilonova-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	layer := &domain.Disk{Path: filepath.Join(dir, "layer"), Format: "qcow2"}
	size, err := q.Size(ctx, d.Base)
	if err == nil {
		err = q.Create(ctx, layer, size, nil)
	}
	if err != nil {
		return err
	}
	return confine.Export(ctx, d.Base.Path, d.Base.Format, func(content confine.Node) error {
		top, between := nodeOf(d), nodeOf(layer)
		top["backing"], between["backing"] = between, content
		return use(top)
	})
}

// checkDataFile refuses a disk that keeps its data in another file: QEMU can write the header. Without
// confine.CanLimit, qemu-img would open that file with the driver's rights.
func checkDataFile(d *domain.Disk) error {
	if d.Format == "qcow2" {
		if external, err := hasDataFile(d.Path); err != nil || external {
			return cmp.Or[error](err, driver.Errorf(driver.KindInvalid,
				"the disk %s names an external data file, which is not allowed", d.Path))
		}
	}
	return nil
}

// hasDataFile reads bit 2 of the incompatible features in a qcow2 header, which version 2 lacks.
func hasDataFile(path string) (bool, error) {
	file, err := os.Open(path)
	if err != nil {
		return false, err
	}
	defer func() { _ = file.Close() }()
	var header [80]byte
	if _, err := file.ReadAt(header[:], 0); err != nil {
		return false, fmt.Errorf("read the header of %s: %w", path, err)
	}
	return header[7] != 2 && header[79]&4 != 0, nil
}

// ChainOf returns a name under which qemu-img opens a disk with its base, and with no backing file
// that a header names.
func ChainOf(d *domain.Disk) string { return confine.Name(nodeOf(d)) }

func fileNode(path string) confine.Node { return confine.Node{"filename": path} }

func nodeOf(d *domain.Disk) confine.Node {
	if d == nil {
		return nil
	}
	n := confine.Node{"driver": d.Format, "file": fileNode(d.Path)}
	if p := d.Pool; p != nil {
		n["file"] = confine.Node{"driver": "rbd", "pool": p.Name, "image": d.Image(), "conf": p.ConfigFile,
			"user": p.User, "key-secret": secretID}
	}
	if d.Format == "qcow2" {
		n["backing"] = nodeOf(d.Base)
	}
	if d.Secret != "" { // with the format, QEMU refuses a file that is not encrypted
		n["encrypt"] = confine.Node{"format": "luks", "key-secret": secretID}
	}
	return n
}

// BackingFile returns the file that a qcow2 file is an overlay on; "" when it is none, or no qcow2
// file. The layout is that of QEMU's docs/interop/qcow2.txt.
func BackingFile(path string) (string, error) {
	if info, err := os.Lstat(path); err != nil || !info.Mode().IsRegular() {
		return "", err
	}
	file, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer func() { _ = file.Close() }()
	header := make([]byte, 20)
	if _, err := file.ReadAt(header, 0); err != nil || string(header[:4]) != "QFI\xfb" {
		if errors.Is(err, io.EOF) {
			err = nil
		}
		return "", err
	}
	offset, length := binary.BigEndian.Uint64(header[8:]), binary.BigEndian.Uint32(header[16:])
	const longest = 1023 // by the format
	if offset == 0 || length == 0 || length > longest {
		return "", nil
	}
	name := make([]byte, length)
	if _, err := file.ReadAt(name, int64(offset)); errors.Is(err, io.EOF) || offset > math.MaxInt64 {
		return "", nil // a damaged header must not hide the other disks of the host
	} else if err != nil {
		return "", err
	}
	if !filepath.IsAbs(string(name)) {
		return filepath.Join(filepath.Dir(path), string(name)), nil
	}
	return filepath.Clean(string(name)), nil
}

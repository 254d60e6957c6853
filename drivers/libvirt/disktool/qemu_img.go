package disktool

import (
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
	"github.com/kilonova-cloud/kilonova/plugins/driver"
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
	raw, err := Run(ctx, string(q), "info", "--output=json", "--force-share", "-f", format, "--", path)
	if err != nil {
		return nil, err
	}
	info := &ImageInfo{}
	if err := json.Unmarshal(raw, info); err != nil {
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
		args = append(args, "-F", base.Format, "-b", base.Path)
	}
	if d.Secret != "" { // the key is random, so its derivation may be short
		args = append(args, "-o", "encrypt.format=luks,encrypt.iter-time=10,encrypt.key-secret="+secretID)
	}
	// QEMU times the derivation, and gives up if the kernel has accounted no CPU time to it yet.
	for range 10 {
		err = q.run(ctx, d, append(args, "--", d.Path, fmt.Sprint(size)))
		if err == nil || !strings.Contains(err.Error(), "accurate CPU usage") {
			break
		}
	}
	return err
}

// secretID is the name under which qemu-img knows the key of a disk.
const secretID = "key"

// run executes a command. It passes the key of a disk through a pipe, so that no file has it.
func (q QemuImg) run(ctx context.Context, d *domain.Disk, args []string) error {
	if d.Secret != "" || d.Pool != nil {
		if d.Key == nil {
			return driver.Errorf(driver.KindConflict, "the key of the disk %s is not known", d.Path)
		}
		args = slices.Insert(slices.Clone(args), 1, "--object", "secret,file=/dev/stdin,id="+secretID)
	}
	_, err := runWith(ctx, d.Key, string(q), args...)
	return err
}

// CopyTo writes the content of a disk to a new file that needs no other. The copy of an encrypted disk
// is a qcow2 file with the same key.
func (q QemuImg) CopyTo(ctx context.Context, from *domain.Disk, path, format string) error {
	if from.Secret == "" {
		return q.runOn(ctx, from, []string{"convert", "-q", "-O", format}, path)
	}
	to := &domain.Disk{Path: path, Format: "qcow2", Secret: from.Secret, Key: from.Key}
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
// is encrypted, to must have the same key.
func (q QemuImg) CopyInto(ctx context.Context, from, to *domain.Disk) error {
	args := []string{"convert", "-q", "-n", "-O", to.Format}
	if !to.Block {
		args = append(args, "--target-is-zero")
	}
	if err := checkDataFile(from); err != nil {
		return err
	}
	return q.run(ctx, to, append(args, "--", ChainOf(from), ChainOf(to)))
}

// Resize gives a disk a new size in bytes.
func (q QemuImg) Resize(ctx context.Context, d *domain.Disk, size int64) error {
	return q.runOn(ctx, d, []string{"resize", "-q"}, fmt.Sprint(size))
}

// Check frees the clusters that a crash has leaked in a qcow2 file. It fails if the file is damaged.
func (q QemuImg) Check(ctx context.Context, d *domain.Disk) error {
	return q.runOn(ctx, d, []string{"check", "-q", "-r", "leaks"})
}

// runOn runs a command with a disk as its first argument.
func (q QemuImg) runOn(ctx context.Context, d *domain.Disk, command []string, args ...string) error {
	if err := checkDataFile(d); err != nil {
		return err
	}
	return q.run(ctx, d, slices.Concat(command, []string{"--", ChainOf(d)}, args))
}

// checkDataFile refuses a disk that keeps its data in another file: QEMU can write the header, and
// qemu-img would open that file with the driver's rights.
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
func ChainOf(d *domain.Disk) string {
	var node func(*domain.Disk) map[string]any
	node = func(d *domain.Disk) map[string]any {
		if d == nil {
			return nil
		}
		n := map[string]any{"driver": d.Format, "file": map[string]string{"filename": d.Path}}
		if p := d.Pool; p != nil {
			n["file"] = map[string]string{"driver": "rbd", "pool": p.Name, "image": d.Image(), "conf": p.ConfigFile,
				"user": p.User, "key-secret": secretID}
		}
		if d.Format == "qcow2" {
			n["backing"] = node(d.Base)
		}
		if d.Secret != "" { // with the format, QEMU refuses a file that is not encrypted
			n["encrypt"] = map[string]string{"format": "luks", "key-secret": secretID}
		}
		return n
	}
	raw, _ := json.Marshal(node(d)) // of strings
	return "json:" + string(raw)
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

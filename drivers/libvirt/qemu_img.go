package libvirt

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/domain"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// qemuImg is the path of the program that makes and converts disks.
type qemuImg string

// imageInfo is what qemu-img says of an image, as far as it matters here.
type imageInfo struct {
	VirtualSize    int64  `json:"virtual-size"` // bytes
	BackingFile    string `json:"backing-filename"`
	BackingFormat  string `json:"backing-filename-format"`
	FormatSpecific struct {
		Data struct {
			DataFile string `json:"data-file"`
		} `json:"data"`
	} `json:"format-specific"`
}

// info reads the header of a file in the stated format. It opens no backing file.
func (q qemuImg) info(ctx context.Context, path, format string) (*imageInfo, error) {
	raw, err := run(ctx, string(q), "info", "--output=json", "--force-share", "-f", format, "--", path)
	if err != nil {
		return nil, err
	}
	info := &imageInfo{}
	if err := json.Unmarshal(raw, info); err != nil {
		return nil, fmt.Errorf("qemu-img's answer is not understood: %w", err)
	}
	return info, nil
}

// inspect reads the header of an image. An image that points at other files is refused: they would
// be files of the host, chosen by whoever made the image.
func (q qemuImg) inspect(ctx context.Context, image *driver.Image) (*imageInfo, error) {
	if _, err := os.Stat(image.Path); err != nil {
		return nil, invalid("image %s: its file cannot be read: %v", image.ID, err)
	}
	info, err := q.info(ctx, image.Path, image.Format)
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	if err != nil {
		return nil, invalid("image %s: %s is no %s image: %v", image.ID, image.Path, image.Format, err)
	}
	if other := info.BackingFile + info.FormatSpecific.Data.DataFile; other != "" {
		return nil, invalid("image %s refers to another file (%s), which is not allowed; flatten it with: qemu-img "+
			"convert", image.ID, other)
	}
	return info, nil
}

// size returns the bytes that a guest sees of a disk.
func (q qemuImg) size(ctx context.Context, d *domain.Disk) (int64, error) {
	info, err := q.info(ctx, d.Path, d.Format)
	if err != nil {
		return 0, err
	}
	return info.VirtualSize, nil
}

// create makes a qcow2 file, as an overlay on base unless that is nil.
func (q qemuImg) create(ctx context.Context, path string, size int64, base *domain.Disk) error {
	args := []string{"create", "-q", "-f", "qcow2"}
	if base != nil {
		args = append(args, "-F", base.Format, "-b", base.Path)
	}
	_, err := run(ctx, string(q), append(args, "--", path, fmt.Sprint(size))...)
	return err
}

// copyTo writes the content of a disk to a new file that needs no other.
func (q qemuImg) copyTo(ctx context.Context, from *domain.Disk, path, format string) error {
	return q.runOn(ctx, from, []string{"convert", "-q", "-O", format}, path)
}

// copyInto writes the content of a disk to the beginning of a new disk without a base.
func (q qemuImg) copyInto(ctx context.Context, from, to *domain.Disk) error {
	args := []string{"convert", "-q", "-n", "-O", to.Format}
	if !to.Block {
		args = append(args, "--target-is-zero")
	}
	return q.runOn(ctx, from, args, to.Path)
}

func (q qemuImg) resize(ctx context.Context, d *domain.Disk, size int64) error {
	return q.runOn(ctx, d, []string{"resize", "-q"}, fmt.Sprint(size))
}

// check frees the clusters that a crash has leaked in a qcow2 file. It fails if the file is damaged.
func (q qemuImg) check(ctx context.Context, path string) error {
	return q.runOn(ctx, &domain.Disk{Path: path, Format: "qcow2"}, []string{"check", "-q", "-r", "leaks"})
}

// runOn runs a command with a disk as its first argument. It refuses a disk that keeps its data in
// another file: QEMU can write the header, and qemu-img would open that file with the driver's rights.
func (q qemuImg) runOn(ctx context.Context, d *domain.Disk, command []string, args ...string) error {
	if d.Format == "qcow2" {
		if external, err := hasDataFile(d.Path); err != nil || external {
			return cmp.Or[error](err, invalid("the disk %s names an external data file, which is not allowed", d.Path))
		}
	}
	_, err := run(ctx, string(q), slices.Concat(command, []string{"--", chainOf(d)}, args)...)
	return err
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

// chainOf returns a name under which qemu-img opens a disk with its base, and with no backing file
// that a header names.
func chainOf(d *domain.Disk) string {
	var node func(*domain.Disk) map[string]any
	node = func(d *domain.Disk) map[string]any {
		if d == nil {
			return nil
		}
		n := map[string]any{"driver": d.Format, "file": map[string]string{"filename": d.Path}}
		if d.Format == "qcow2" {
			n["backing"] = node(d.Base)
		}
		return n
	}
	raw, _ := json.Marshal(node(d)) // of strings
	return "json:" + string(raw)
}

// run executes a program and returns what it printed. The error carries the program's own words.
// The program is killed when ctx ends.
func run(ctx context.Context, program string, args ...string) ([]byte, error) {
	var stdout, stderr bytes.Buffer
	command := exec.CommandContext(ctx, program, args...)
	command.Stdout, command.Stderr = &stdout, &stderr
	command.Env = append(os.Environ(), "LC_ALL=C")
	if command.Err != nil { // mkfs and mkswap are in folders that an ordinary user's PATH lacks
		for _, dir := range []string{"/usr/sbin/", "/sbin/"} {
			if _, err := os.Stat(dir + program); err == nil {
				command.Path, command.Err = dir+program, nil
				break
			}
		}
	}
	// A killed program's children may hold the pipes open.
	command.WaitDelay = 2 * time.Second
	err := command.Run()
	switch {
	case ctx.Err() != nil:
		return nil, ctx.Err()
	case errors.Is(err, exec.ErrNotFound):
		return nil, driver.Errorf(driver.KindInternal,
			"%s is not installed on this host (Debian: qemu-utils, e2fsprogs, util-linux, lvm2, xfsprogs, "+
				"dosfstools, ntfs-3g)", program)
	case err != nil && strings.Contains(stderr.String(), "No space left on device"):
		return nil, fmt.Errorf("%s: %w", program, syscall.ENOSPC)
	case err != nil:
		return nil, fmt.Errorf("%s: %w: %s", program, err, oneLine(strings.TrimSpace(stderr.String())))
	}
	return stdout.Bytes(), nil
}

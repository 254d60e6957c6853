package libvirt

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/domain"
)

// BackingFiles reads the headers of the disks, and so finds also those of guests whose definition
// is lost.
func (d *Driver) BackingFiles(ctx context.Context, instanceID string) ([]string, error) {
	h, err := d.configured()
	if err != nil {
		return nil, err
	}
	pattern := "*"
	if instanceID != "" {
		if !isInstanceID(instanceID) {
			return nil, nil
		}
		pattern = instanceID
	}
	// Every file in the folders, since an operator's own snapshots put further overlays beside the
	// disk.
	paths, err := filepath.Glob(filepath.Join(h.cfg.InstancesDir, pattern, "*"))
	if err != nil {
		return nil, fileError("list the disks", err)
	}
	var found []string
	for _, path := range paths {
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		if isRaw(filepath.Base(path)) {
			continue
		}
		backing, err := backingFile(path)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, fileError("read the header of "+path, err)
		}
		if backing != "" && filepath.Dir(backing) != filepath.Dir(path) {
			found = append(found, backing)
		}
	}
	slices.Sort(found)
	return slices.Compact(found), nil
}

// isRaw reports whether a file in an instance's folder has content that a tenant chooses, so that what
// looks like a header means nothing.
func isRaw(name string) bool {
	return slices.ContainsFunc([]string{"disk.raw", "disk.eph0", "disk.swap", isoFile, configFile, kernelFile,
		ramdiskFile, domain.NVRAM, domain.ConsoleLog}, func(raw string) bool { return strings.HasPrefix(name, raw) })
}

// backingFile returns the file that a qcow2 file is an overlay on; "" when it is none, or no qcow2
// file. The layout is that of QEMU's docs/interop/qcow2.txt.
func backingFile(path string) (string, error) {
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

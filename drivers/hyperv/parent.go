package hyperv

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// A parent is an image as a VHDX file that root disks are children of. It is the driver's own copy: the
// agent's file is closed to virtual machines, and Hyper-V must not parse a file that a user has written.
// A child finds its parent by a relative path, so hosts of a live migration may differ in instances_dir.

func (h *host) parentsDir() string { return filepath.Join(h.cfg.InstancesDir, "_base") }

func (h *host) parentFile(name string) string { return filepath.Join(h.parentsDir(), name) }

// parentOf returns the name of an image's parent, which is the same on all hosts. The same bytes
// with another format are another disk.
func parentOf(image *driver.Image) string {
	source := image.DiskFormat + " " + cmp.Or(image.SHA512, image.ID+image.Path)
	return fmt.Sprintf("%x.vhdx", sha256.Sum256([]byte(source)))
}

// makeParent makes the parent of an image, unless the host has it.
func (h *host) makeParent(ctx context.Context, image *driver.Image) error {
	name := parentOf(image)
	return h.awaitConversion(ctx, h.parentFile(name), func(ctx context.Context) error {
		return h.writeParent(ctx, image, name)
	})
}

func (h *host) writeParent(ctx context.Context, image *driver.Image, name string) error {
	unlock, err := h.locks.Lock(ctx, name)
	if err != nil {
		return err
	}
	defer unlock()
	h.parents.idle(name, true)
	return h.produce(ctx, h.parentFile(name), func(draft string) error {
		if err := h.convert(ctx, image.Path, image.Format, draft, "vhdx"); err != nil {
			return err
		}
		return stamp(draft, sha256.Sum256([]byte(name)))
	})
}

// stamp sets the DataWriteGuid in both headers of a VHDX file (MS-VHDX 2.2.2). A child knows its parent by
// it, and qemu-img chooses it at random, so that a child would not open on another host.
func stamp(path string, id [32]byte) (err error) {
	file, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	for _, offset := range []int64{64 << 10, 128 << 10} {
		header := make([]byte, 4<<10)
		if _, err := file.ReadAt(header, offset); err != nil {
			return err
		}
		if string(header[:4]) != "head" {
			return fmt.Errorf("%s has no header of a VHDX file at %d", path, offset)
		}
		checksum, dataWriteGUID := header[4:8], header[32:48]
		copy(dataWriteGUID, id[:])
		clear(checksum)
		binary.LittleEndian.PutUint32(checksum, crc32.Checksum(header, crc32.MakeTable(crc32.Castagnoli)))
		if _, err := file.WriteAt(header, offset); err != nil {
			return err
		}
	}
	return file.Sync()
}

// restoreParent makes the parent of the guest's root disk again, if it is missing and is that of the image.
func (g *guest) restoreParent(ctx context.Context, image *driver.Image) error {
	isChild := func(d drive) bool { return d.Parent == parentOf(image) }
	if image == nil || g.record == nil || g.record.drive(isChild) == nil {
		return nil
	}
	return g.makeParent(ctx, image)
}

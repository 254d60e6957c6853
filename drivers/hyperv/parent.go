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
	"slices"
	"sync"
	"time"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// A parent is an image as a VHDX file that root disks are children of. It is the driver's own copy: the
// agent's file is closed to virtual machines, and Hyper-V must not parse a file that a user has written.
// A child finds its parent by a relative path, so hosts of a live migration may differ in instances_dir.

func (h *host) parentsDir() string { return filepath.Join(h.cfg.InstancesDir, "_base") }

func (h *host) parentFile(name string) string { return filepath.Join(h.parentsDir(), name) }

// parentOf returns the name of an image's parent, which is the same on all hosts.
func parentOf(image *driver.Image) string {
	return fmt.Sprintf("%x.vhdx", sha256.Sum256([]byte(cmp.Or(image.SHA512, image.ID+image.Path))))
}

// makeParent makes the parent of an image, unless the host has it.
func (h *host) makeParent(ctx context.Context, image *driver.Image) error {
	name := parentOf(image)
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

// keepUnused is how long a parent stays after its last child has gone.
const keepUnused = 24 * time.Hour

// lastUse has the time at which things were last seen in use, or first seen at all.
type lastUse struct{ times sync.Map }

// idle notes whether something is in use, and returns for how long it has not been.
func (u *lastUse) idle(name string, used bool) time.Duration {
	if used {
		u.times.Delete(name)
		return 0
	}
	since, _ := u.times.LoadOrStore(name, time.Now())
	return time.Since(since.(time.Time))
}

// pruneParents removes the parents, and drafts of parents, that have been unused for longer than keep.
func (h *host) pruneParents(ctx context.Context, keep time.Duration) error {
	records, err := h.readRecords()
	if err != nil {
		return err
	}
	vms, err := h.findAll(ctx)
	if err != nil {
		return err
	}
	for id := range vms {
		if !exists(filepath.Join(h.folder(id), recordFile)) {
			return fmt.Errorf("instance %s has no record, and may need any parent", id)
		}
	}
	entries, err := os.ReadDir(h.parentsDir())
	for i := 0; i < len(entries) && err == nil; i++ {
		name := entries[i].Name()
		used := slices.ContainsFunc(records, func(r *record) bool {
			return slices.ContainsFunc(r.layout(), func(d drive) bool { return d.Parent == name })
		})
		var unlock func()
		if unlock, err = h.locks.Lock(ctx, name); err != nil {
			break
		}
		if h.parents.idle(name, used) > keep {
			err = h.machine.Remove(h.parentFile(name))
			h.parents.times.Delete(name)
		}
		unlock()
	}
	return err
}

// sweep removes each hour what no guest needs.
func (h *host) sweep() {
	var abandoned lastUse
	for sleep(h.ctx, time.Hour) == nil {
		err := errors.Join(h.pruneParents(h.ctx, keepUnused), h.prunePlanned(h.ctx, &abandoned, keepUnused),
			h.logOut(h.ctx))
		if err != nil && h.ctx.Err() == nil {
			h.log.Warn("cannot remove what no guest needs", "error", err)
		}
	}
}

package libvirt

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/disktool"
	"github.com/kilonova-cloud/kilonova/drivers/libvirt/domain"
	"github.com/kilonova-cloud/kilonova/plugins/atomicfile"
	"github.com/kilonova-cloud/kilonova/plugins/diskspace"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// Resize gives a stopped guest the flavor of spec. Its root and ephemeral disks grow and never shrink;
// its swap disk is made anew. It keeps copies or snapshots of the disks, unless they are logical volumes.
// Errors: ErrConflict if it runs, and those of Create.
func (d *Driver) Resize(ctx context.Context, spec *driver.InstanceSpec) error {
	return d.act(ctx, spec.InstanceRef, "resize", func(h *host, g *guest, p power) error {
		if p.on() || p.saved {
			return conflict("instance %s is not stopped; stop it before it is resized", g.id)
		}
		def := definition{spec: spec, operation: spec.OperationID, old: g}
		if err := h.checkPlan(ctx, def); err != nil {
			return err
		}
		if err := h.keepDisks(ctx, g, spec.OperationID); err != nil {
			return fileError(describe("copy the disks of", g.id), err)
		}
		return h.reshape(ctx, def)
	})
}

// RevertResize puts the disks back that Resize has kept, and gives the guest the flavor of spec. Errors:
// ErrConflict if they are gone, and those of Resize.
func (d *Driver) RevertResize(ctx context.Context, spec *driver.InstanceSpec) error {
	return d.act(ctx, spec.InstanceRef, "revert-resize", func(h *host, g *guest, p power) error {
		if p.on() || p.saved {
			return conflict("instance %s is not stopped; stop it before its resize is reverted", g.id)
		}
		kept := keptBy(g.folder, spec.OperationID)
		if _, err := os.Stat(kept); err != nil && g.meta.Operation == spec.OperationID {
			return conflict("the disks of instance %s from before the resize are missing in %s", g.id, kept)
		}
		if err := h.restoreDisks(ctx, g, kept); err != nil {
			return fileError(describe("restore the disks of", g.id), err)
		}
		reverted := definition{spec: spec, operation: spec.OperationID + "/reverted", old: g}
		if err := h.reshape(ctx, reverted); err != nil {
			return err
		}
		err := h.forgetKept(ctx, g)
		if len(spec.Ephemerals()) == 0 { // the resize may have made one
			err = errors.Join(err, h.storage.remove(ctx, g.id, domain.Ephemeral))
		}
		return fileError(describe("remove the new disks of", g.id), err)
	})
}

// ConfirmResize removes the disks that Resize has kept. Errors: ErrConflict if the guest has lost one.
func (d *Driver) ConfirmResize(ctx context.Context, ref *driver.InstanceRef) error {
	return d.act(ctx, *ref, "confirm-resize", func(h *host, g *guest, _ power) error {
		if damage := h.damage(g); damage != "" {
			return conflict("the old disks of instance %s were kept, because %s", g.id, damage)
		}
		return fileError(describe("remove the old disks of", g.id), h.forgetKept(ctx, g))
	})
}

// forgetKept removes what keepDisks has kept.
func (h *host) forgetKept(ctx context.Context, g *guest) error {
	if err := os.RemoveAll(g.folder.file(keptDir)); err != nil {
		return err
	}
	p := h.storage.pool
	return p.each(g.id, exportedRoles, func(image string) error { return p.Unsnap(ctx, image+resizeSnapshot) })
}

// damage names a disk with data that the guest's definition has and the host lacks, or is "".
func (h *host) damage(g *guest) string {
	for _, d := range g.disks {
		if role := h.roleOf(g.id, d.path); slices.Contains(exportedRoles, role) && h.storage.find(g.id, role) == nil {
			return fmt.Sprintf("its %s disk is missing in %s", role, g.folder.path())
		}
	}
	return ""
}

// reshape fits the disks to a flavor and defines the guest with it.
func (h *host) reshape(ctx context.Context, def definition) error {
	removeSwap := func() error {
		return fileError(describe("remove the swap disk of", def.old.id),
			h.storage.remove(ctx, def.old.id, domain.Swap))
	}
	if def.spec.SwapMiB > 0 { // otherwise the old definition needs it until the new one exists
		if err := removeSwap(); err != nil {
			return err
		}
	}
	if err := h.fitDisks(ctx, def.spec, def.old); err != nil {
		return err
	}
	g, err := h.define(ctx, def)
	if err != nil {
		return err
	}
	_ = h.admitDisks(ctx, g) // for virsh start; the driver's own start reports what is wrong
	if def.spec.SwapMiB > 0 {
		return nil
	}
	return removeSwap()
}

// keptDir, in the folder of a guest, has a directory with its disks as they were before a resize. The
// directory is named after the operation, and gets that name only when it is complete.
const keptDir = "before-resize"

func keptBy(f folder, operation string) string {
	return filepath.Join(f.file(keptDir), hex.EncodeToString([]byte(operation))+".disks")
}

// stateFiles returns the files that a guest writes, by their names in keptDir: the disks that are files,
// the variables of its firmware, and the state of its TPM.
func (h *host) stateFiles(g *guest) map[string]string {
	files, err := h.tpmFiles(g)
	if err != nil { // tpm_state_dir is wrong, which need not prevent a resize on this host
		files = map[string]string{}
	}
	for _, role := range exportedRoles {
		if d := h.storage.find(g.id, role); d != nil && d.IsFile() {
			files[filepath.Base(d.Path)] = d.Path
		}
	}
	for _, name := range []string{domain.NVRAM, domain.SecureNVRAM} {
		if path := g.folder.existing(name); path != "" {
			files[name] = path
		}
	}
	return files
}

// keepDisks copies the guest's stateFiles and takes snapshots of its disks in Ceph, unless an earlier
// attempt of the operation has done so.
func (h *host) keepDisks(ctx context.Context, g *guest, operation string) error {
	if _, err := os.Stat(keptBy(g.folder, operation)); err == nil {
		return nil
	}
	fresh, files := filepath.Join(g.folder.file(keptDir), "new"), h.stateFiles(g)
	if err := os.RemoveAll(g.folder.file(keptDir)); err != nil {
		return err
	}
	if err := os.MkdirAll(fresh, 0o700); err != nil {
		return err
	}
	var needed int64
	for _, path := range files {
		needed += usedBytes(path)
	}
	if space, err := diskspace.Measure(fresh); err == nil { // other guests pause if the file system fills up
		if err := space.Check(needed, h.cfg.MinFreeMiB*mib); err != nil {
			return err
		}
	}
	for name, path := range files {
		if err := clone(ctx, path, filepath.Join(fresh, name)); err != nil {
			return err
		}
	}
	p := h.storage.pool
	if err := p.each(g.id, exportedRoles, func(image string) error {
		return p.Snap(ctx, image+resizeSnapshot)
	}); err != nil {
		return err
	}
	return atomicfile.Rename(fresh, keptBy(g.folder, operation))
}

// clone copies a file with its owner and its holes, and replaces the target only when that is done.
func clone(ctx context.Context, from, to string) error {
	temporary := to + ".clone"
	if _, err := disktool.Run(ctx, "cp", "--reflink=auto", "--preserve=mode,ownership", from, temporary); err != nil {
		return err
	}
	return atomicfile.Replace(temporary, to)
}

// restoreDisks brings back what keepDisks has kept, if its directory exists.
func (h *host) restoreDisks(ctx context.Context, g *guest, kept string) error {
	if err := g.folder.checkEntries(); err != nil {
		return err
	}
	entries, err := os.ReadDir(kept)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, e := range entries {
		from := filepath.Join(kept, e.Name())
		if !strings.HasPrefix(e.Name(), tpmPrefix) {
			err = errors.Join(err, atomicfile.Rename(from, g.folder.file(e.Name())))
		} else if to := h.stateFiles(g)[e.Name()]; to != "" { // it may be on another file system
			err = errors.Join(err, clone(ctx, from, to))
		}
	}
	p := h.storage.pool
	return errors.Join(err, p.each(g.id, exportedRoles, func(image string) error {
		if err := p.RollBack(ctx, image+resizeSnapshot); !disktool.IsMissing(err) { // else the resize has made the disk
			return err
		}
		return nil
	}))
}

// fitDisks brings the existing disks to the sizes of spec, and makes the missing ones. g may be nil.
func (h *host) fitDisks(ctx context.Context, spec *driver.InstanceSpec, g *guest) (err error) {
	store := h.storageFor(spec)
	if !h.bootsFromVolume(spec) {
		var root *domain.Disk
		if root, err = h.rootDisk(ctx, spec.InstanceID, g, nil); err == nil {
			err = store.grow(ctx, root, spec.RootGiB*gib)
		}
	}
	for i, e := range spec.Ephemerals() {
		if disk := store.find(spec.InstanceID, ephemeralRoles[i]); err == nil && disk != nil {
			err = store.grow(ctx, disk, e.GiB*gib)
		}
	}
	if err == nil {
		err = h.makeScratchDisks(ctx, spec)
	}
	return fileError(describe("resize the disks of", spec.InstanceID), err)
}

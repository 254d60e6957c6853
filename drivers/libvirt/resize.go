package libvirt

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/domain"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// Resize gives a stopped guest the flavor of spec. Its root and ephemeral disks grow and never shrink;
// its swap disk is made anew. It keeps copies of the disks, unless they are logical volumes. Errors:
// ErrConflict if it runs, and those of Create.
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

// RevertResize puts the disks back that Resize has kept, and gives the guest the flavor of spec. Errors
// are those of Resize.
func (d *Driver) RevertResize(ctx context.Context, spec *driver.InstanceSpec) error {
	return d.act(ctx, spec.InstanceRef, "revert-resize", func(h *host, g *guest, p power) error {
		if p.on() || p.saved {
			return conflict("instance %s is not stopped; stop it before its resize is reverted", g.id)
		}
		if err := restoreDisks(g.folder, spec.OperationID); err != nil {
			return fileError(describe("restore the disks of", g.id), err)
		}
		err := h.reshape(ctx, definition{spec: spec, operation: spec.OperationID, old: g})
		if err == nil && spec.EphemeralGiB == 0 { // the resize has made it
			err = h.storage.remove(ctx, g.id, domain.Ephemeral)
		}
		return err
	})
}

// ConfirmResize removes the disks that Resize has kept.
func (d *Driver) ConfirmResize(ctx context.Context, ref *driver.InstanceRef) error {
	return d.act(ctx, *ref, "confirm-resize", func(_ *host, g *guest, _ power) error {
		return fileError(describe("remove the old disks of", g.id), os.RemoveAll(g.folder.file(keptDir)))
	})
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
	if _, err := h.define(ctx, def); err != nil || def.spec.SwapMiB > 0 {
		return err
	}
	return removeSwap()
}

// keptDir, in the folder of a guest, has a directory with its disks as they were before a resize. The
// directory is named after the operation, and gets that name only when it is complete.
const keptDir = "before-resize"

func keptBy(f folder, operation string) string {
	return filepath.Join(f.file(keptDir), hex.EncodeToString([]byte(operation))+".disks")
}

// keepDisks copies the disks that are files, unless an earlier attempt of the operation has done so.
func (h *host) keepDisks(ctx context.Context, g *guest, operation string) error {
	if _, err := os.Stat(keptBy(g.folder, operation)); err == nil {
		return nil
	}
	fresh := filepath.Join(g.folder.file(keptDir), "new")
	if err := cmp.Or(os.RemoveAll(g.folder.file(keptDir)), os.MkdirAll(fresh, 0o700)); err != nil {
		return err
	}
	for _, role := range exportedRoles {
		if d := h.storage.find(g.id, role); d != nil && !d.Block {
			if err := makeFile(filepath.Join(fresh, filepath.Base(d.Path)), func(path string) error {
				_, err := run(ctx, "cp", "--reflink=auto", "--preserve=mode,ownership", d.Path, path)
				return err
			}); err != nil {
				return err
			}
		}
	}
	return os.Rename(fresh, keptBy(g.folder, operation))
}

// restoreDisks moves the disks back that keepDisks has copied for the operation, if any.
func restoreDisks(f folder, operation string) error {
	entries, err := os.ReadDir(keptBy(f, operation))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for _, e := range entries {
		if err := os.Rename(filepath.Join(keptBy(f, operation), e.Name()), f.file(e.Name())); err != nil {
			return err
		}
	}
	return os.RemoveAll(f.file(keptDir))
}

// fitDisks brings the existing disks to the sizes of spec, and makes the missing ones. g may be nil.
func (h *host) fitDisks(ctx context.Context, spec *driver.InstanceSpec, g *guest) error {
	root, err := h.rootDisk(ctx, spec.InstanceID, g, nil)
	if err == nil {
		err = h.storage.grow(ctx, root, spec.RootGiB*gib)
	}
	for i, e := range spec.Ephemerals() {
		if disk := h.storage.find(spec.InstanceID, ephemeralRoles[i]); err == nil && disk != nil {
			err = h.storage.grow(ctx, disk, e.GiB*gib)
		}
	}
	if err == nil {
		err = h.makeScratchDisks(ctx, spec)
	}
	return fileError(describe("resize the disks of", spec.InstanceID), err)
}

package libvirt

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	golibvirt "github.com/digitalocean/go-libvirt"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/domain"
	"github.com/kilonova-cloud/kilonova/internal/wait"
	"github.com/kilonova-cloud/kilonova/plugins/atomicfile"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// PrepareMigration checks that this host can run the guest's processor and machine, and makes the empty
// disks that QEMU will fill. Errors: ErrConflict if it cannot, or has the guest already.
func (d *Driver) PrepareMigration(ctx context.Context, req *driver.MigrateRequest) error {
	k, err := handshakeOf(req)
	if err != nil {
		return err
	}
	h, g, unlock, err := d.beginArrival(ctx, req.InstanceRef)
	if err != nil {
		return err
	}
	defer unlock()
	if g != nil {
		return alreadyHere(g)
	}
	if err := h.checkCompatible(ctx, &k.Source); err != nil {
		return err
	}
	if err := h.prepareFolder(ctx, req.InstanceRef); err != nil {
		return err
	}
	err = errors.Join(h.expect(ctx, req.Spec), removeFiles(h.probeFile(req.InstanceID)))
	if err == nil {
		err = h.prepareDisks(ctx, req.Spec, &k.Source)
	}
	if err == nil {
		err = h.prepareFiles(ctx, req.Spec, &k.Source)
	}
	if err == nil {
		err = h.prepareVolumes(ctx, req.Spec)
	}
	return fileError(describe("prepare the disks of", req.InstanceID), err)
}

// checkCompatible refuses a guest that would notice the difference between its host and this one.
func (h *host) checkCompatible(ctx context.Context, s *source) error {
	platform, _, err := h.platform(ctx)
	if err != nil {
		return err
	}
	arch, platform := platform.ForMachine(s.Machine)
	switch {
	case s.VirtType != platform.VirtType:
		return conflict("the guest runs on %s, and this host has virt_type %s", s.VirtType, platform.VirtType)
	case !slices.Contains(platform.Machines, s.Machine):
		return conflict("the QEMU of this host lacks the guest's machine type %s; upgrade it", s.Machine)
	case s.QEMU/1000 > h.lastFacts().qemuVersion/1000:
		return conflict("the guest has every processor feature of QEMU %s, and this host's QEMU is older; upgrade it",
			versionText(s.QEMU))
	case s.CPU == "" || arch != domain.Arch: // every emulator has the one model of aarch64
		return nil
	}
	err = do(ctx, h.link, "compare the processors", func(c *session) error {
		_, err := c.ConnectCompareHypervisorCPU(given(platform.Emulator), given(domain.Arch), given(s.Machine),
			given(s.VirtType), s.CPU, uint32(golibvirt.ConnectCompareCPUFailIncompatible))
		return err
	})
	if isKind(err, driver.KindInvalid) { // another host may fit
		return conflict("this host cannot run the guest's processor: %v; give all hosts one cpu_model", err)
	}
	return err
}

// prepareDisks makes empty disks, or on shared storage gives the source's files a second name. Each
// host thus removes only its own folder.
func (h *host) prepareDisks(ctx context.Context, spec *driver.InstanceSpec, s *source) error {
	id := spec.InstanceID
	theirs := &storage{dir: filepath.Dir(s.Folder)}
	store := h.storageFor(spec)
	if store.kind == "rbd" { // files stay files, because the source needs their names beforehand
		store = store.withKind("qcow2")
	}
	for role, number := range s.Pooled {
		if store.pool == nil || !slices.Contains(diskRoles, role) {
			return pooledError(id, nil)
		}
		if err := store.pool.share(ctx, id, role, number); err != nil {
			return pooledError(id, err)
		}
	}
	if err := store.pool.sign(ctx, spec); err != nil {
		return err
	}
	for _, role := range diskRoles {
		size, moves := s.Sizes[role]
		if !moves {
			continue
		}
		if !s.Shared || !h.cfg.SharedStorage {
			if err := store.create(ctx, id, role, size, nil, nil); err != nil {
				return err
			}
			continue
		}
		disk := theirs.find(id, role)
		if disk == nil {
			return conflict("the %s disk of instance %s is not in %s on this host", role, id, s.Folder)
		}
		err := os.Link(disk.Path, newFolder(h.cfg.InstancesDir, id).file(filepath.Base(disk.Path)))
		if err != nil && !errors.Is(err, fs.ErrExist) {
			return fmt.Errorf("%w; shared_storage needs both instances_dir on one file system", err)
		}
	}
	return nil
}

// prepareFiles provides the files that QEMU does not copy, and lets QEMU use all files.
func (h *host) prepareFiles(ctx context.Context, spec *driver.InstanceSpec, s *source) error {
	_, owner, err := h.platform(ctx)
	if err != nil {
		return err
	}
	f := newFolder(h.cfg.InstancesDir, spec.InstanceID)
	if err := copyBootFiles(f, spec); err != nil {
		return err
	}
	for _, name := range s.Files {
		if f.existing(filepath.Base(name)) == "" {
			return conflict("the image of the guest's %s was deleted; migrate the instance while it is stopped", name)
		}
	}
	if iso := f.existing(isoFile); iso != "" {
		err = owner.admit(iso)
	}
	if spec.ConfigDrivePath != "" {
		err = errors.Join(err, copyOnce(spec.ConfigDrivePath, f.file(configFile)), owner.take(f.file(configFile)))
	}
	for _, role := range diskRoles {
		if disk := h.storage.find(spec.InstanceID, role); disk != nil && disk.IsFile() {
			err = errors.Join(err, owner.take(disk.Path))
		}
	}
	return err
}

// prepareVolumes defines the secrets of the guest's volumes, lets QEMU use those that are files, and
// connects those that are devices of the host.
func (h *host) prepareVolumes(ctx context.Context, spec *driver.InstanceSpec) error {
	platform, _, err := h.platform(ctx)
	if err != nil {
		return err
	}
	for _, v := range spec.Volumes {
		if err := platform.CheckProtocol(&v); err != nil {
			return conflict("%v", err) // another host may fit
		}
		if v.File == nil {
			continue
		}
		if err := h.admitVolumeFile(ctx, v.File.Path, v.File.Format, v.ReadOnly || v.CDROM); err != nil {
			return err
		}
	}
	err = h.supplySecrets(ctx, spec)
	for _, v := range spec.Volumes {
		if unit := domain.UnitPath(spec.InstanceID, &v); unit != "" && err == nil {
			err = h.connectUnit(ctx, unit)
		}
	}
	return err
}

// awaitArrival returns the instance's guest once no migration brings it here any more; nil if it has
// not come. The guest is never ended meanwhile: the source may give up its own at any moment.
func (h *host) awaitArrival(ctx context.Context, id string) (g *guest, err error) {
	err = wait.Poll(ctx, wait.Every(transferPoll), func() (bool, error) {
		if g, err = h.find(ctx, id); err != nil || g == nil {
			return true, err
		}
		job, err := h.job(ctx, g)
		if isKind(err, driver.KindNotFound) {
			return false, nil
		}
		if err != nil || job.migrates() {
			return false, err
		}
		p, err := h.power(ctx, g)
		if isKind(err, driver.KindNotFound) {
			return false, nil
		}
		// A domain that has failed to arrive is on its way out, and has no definition.
		return p.state == golibvirt.DomainRunning || h.persistent(ctx, g), err
	})
	if err == nil && g != nil {
		return h.find(ctx, id)
	}
	return g, err
}

// FinishMigration makes the guest that has arrived this host's. Errors: ErrNotFound.
func (d *Driver) FinishMigration(ctx context.Context, req *driver.MigrateRequest) error {
	h, _, unlock, err := d.beginPower(ctx, req.InstanceRef)
	if err != nil {
		return err
	}
	defer unlock()
	if err := reopenFolder(newFolder(h.cfg.InstancesDir, req.InstanceID)); err != nil {
		return fileError(describe("finish the migration of", req.InstanceID), err)
	}
	g, err := h.awaitArrival(ctx, req.InstanceID)
	if err != nil || g == nil {
		return cmp.Or[error](err, notFound(req.InstanceID))
	}
	if !h.persistent(ctx, g) { // libvirtd ended between the guest's start and its definition
		text, err := h.xmlOf(ctx, g, golibvirt.DomainXMLMigratable|golibvirt.DomainXMLSecure)
		if err == nil {
			_, err = h.defineXML(ctx, g.id, text, 0)
		}
		if err != nil {
			return err
		}
	}
	err = g.folder.noteStart()
	if k, kerr := handshakeOf(req); kerr == nil && err == nil && isFile(g.folder.incoming()) {
		err = os.Chtimes(g.folder.started(), k.Source.StartedAt, k.Source.StartedAt)
	}
	h.setClock(g.id)
	h.protectVolumes(ctx, g.id)
	err = errors.Join(err, removeFiles(g.folder.incoming()), h.cfg.permits().remove(g.id))
	return fileError(describe("finish the migration of", g.id), err)
}

// RollbackMigration removes what PrepareMigration made, after the end of a copy that is under way.
// Errors: ErrConflict if the guest has arrived.
func (d *Driver) RollbackMigration(ctx context.Context, req *driver.MigrateRequest) error {
	h, _, unlock, err := d.beginArrival(ctx, req.InstanceRef)
	if err != nil {
		return err
	}
	defer unlock()
	return h.rollBack(ctx, req.InstanceID, req.OperationID)
}

// rollBack removes a folder that waits for a guest, or that the operation has begun to prepare.
func (h *host) rollBack(ctx context.Context, id, operation string) error {
	f := newFolder(h.cfg.InstancesDir, id)
	if err := errors.Join(removeFiles(h.probeFile(id)), reopenFolder(f)); err != nil {
		return fileError(describe("roll back", id), err)
	}
	g, err := h.awaitArrival(ctx, id)
	if err == nil && g == nil && (isFile(f.incoming()) || operation != "" && h.isMadeBy(f, operation)) {
		g, err = h.closeFolder(ctx, f, id)
	}
	if err == nil && g != nil {
		return conflict("instance %s has arrived on this host", id)
	}
	return err
}

// closeFolder removes the folder of a guest that has not arrived. A source that cannot be reached may
// begin its copy at this moment. So the folder is renamed first, which keeps QEMU from starting, and
// gets its name back if QEMU was faster; that guest is returned if it arrives.
func (h *host) closeFolder(ctx context.Context, f folder, id string) (*guest, error) {
	closed := f.path() + closedSuffix
	if err := errors.Join(os.RemoveAll(closed), atomicfile.Rename(f.path(), closed)); err != nil {
		return nil, fileError(describe("roll back", id), err)
	}
	if g, err := h.find(ctx, id); err != nil || g != nil {
		if err := errors.Join(err, atomicfile.Rename(closed, f.path())); err != nil {
			return nil, fileError(describe("roll back", id), err)
		}
		if g, err = h.awaitArrival(ctx, id); err != nil || g != nil {
			return g, err
		}
	}
	return nil, cmp.Or(fileError(describe("roll back", id), os.RemoveAll(closed)), h.removeDisks(ctx, id))
}

// closedSuffix ends the name of a folder while closeFolder removes it.
const closedSuffix = ".closed"

// reopenFolder gives a folder its name back after a closeFolder that was interrupted.
func reopenFolder(f folder) error {
	closed := f.path() + closedSuffix
	if _, err := os.Stat(f.path()); err == nil || !isFile(folder(closed).incoming()) {
		return os.RemoveAll(closed)
	}
	return atomicfile.Rename(closed, f.path())
}

func (h *host) isMadeBy(f folder, operation string) bool {
	made, err := f.madeBy()
	return err == nil && made == operation && h.otherHost(f) == ""
}

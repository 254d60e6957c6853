package libvirt

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
	"unicode"

	golibvirt "github.com/digitalocean/go-libvirt"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/domain"
	"github.com/kilonova-cloud/kilonova/drivers/libvirt/mdev"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// destroyTries is how often libvirt is asked to end a QEMU that does not die at once: it gives up
// after 15 s, which a process that waits for a slow disk can outlast.
const destroyTries = 4

// Create makes the guest's folder, disks and domain, in this order, each step only where it is
// still to do, and starts it when asked to. Errors: ErrInvalid for a spec that cannot be met,
// ErrConflict for a stale generation or when another operation's guest or disks are there,
// ErrExhausted, ErrUnavailable, ErrTimeout.
func (d *Driver) Create(ctx context.Context, spec *driver.InstanceSpec) (*driver.InstanceStatus, error) {
	h, unlock, err := d.begin(ctx, spec.InstanceRef)
	if err != nil {
		return nil, err
	}
	defer unlock()
	def := definition{spec: spec, operation: spec.OperationID}
	if err := cmp.Or(checkRoot(spec), h.checkPlan(ctx, def)); err != nil {
		return nil, err
	}
	if err := h.fences.Admit(spec.InstanceRef, 0); err != nil {
		return nil, err
	}
	g, err := h.find(ctx, spec.InstanceID)
	if err != nil {
		return nil, err
	}
	if g != nil && g.meta.Operation != spec.OperationID {
		return nil, alreadyHere(g)
	}
	if g != nil { // the driver may have restarted since the first attempt
		if err := h.supplySecrets(ctx, spec); err != nil {
			return nil, err
		}
	} else {
		size, err := h.rootSize(ctx, spec)
		if err != nil {
			return nil, err
		}
		if err := h.prepareFolder(ctx, spec.InstanceRef); err != nil {
			return nil, err
		}
		if g, err = h.build(ctx, def, size); err != nil {
			return nil, err
		}
	}
	status, err := h.firstStart(ctx, g, spec)
	if err == nil && h.inherits(spec) {
		// A guest that had files has left nothing in the pool. After an error the cluster keeps the old guest.
		left, _ := h.storage.pool.leftBy(ctx, spec.InstanceID, spec.LostHostID)
		status.Inherited = hasAllDisks(spec, left)
	}
	return status, err
}

// hasAllDisks reports whether there is an image for each local disk of a guest.
func hasAllDisks(spec *driver.InstanceSpec, images map[domain.Role]string) bool {
	roles := exportedRoles[:min(1+len(spec.Ephemerals()), len(exportedRoles))]
	if spec.RootVolume() != nil {
		roles = roles[1:]
	}
	return len(images) > 0 && !slices.ContainsFunc(roles, func(role domain.Role) bool { return images[role] == "" })
}

// build makes the disks of a new system, with a root disk of size bytes, and defines its guest.
func (h *host) build(ctx context.Context, def definition, size int64) (*guest, error) {
	id := def.spec.InstanceID
	if err := h.makeDisks(ctx, def.spec, size); err != nil {
		return nil, err
	}
	if err := h.injectDisk(ctx, def.spec); err != nil {
		return nil, err
	}
	c := credentialsOf(def.spec)
	if !h.inherits(def.spec) {
		c.Files = h.cfg.agentFiles(def.spec)
	}
	if err := h.credentials.store(id, c); err != nil {
		return nil, fileError(describe("store the credentials of", id), err)
	}
	return h.define(ctx, def)
}

// firstStart starts a new guest if the spec asks for it. A guest that was started and went off by
// itself stays off when the call is repeated.
func (h *host) firstStart(ctx context.Context, g *guest, spec *driver.InstanceSpec) (*driver.InstanceStatus, error) {
	if spec.PowerOn && g.folder.startedAt().IsZero() {
		if err := h.powerOn(ctx, g); err != nil {
			return nil, err
		}
	}
	return h.status(ctx, g)
}

// prepareFolder makes the folder for the disks of an operation. Disks that another operation made are
// never taken over: they may be somebody's data, and a guest that was asked for with a new disk
// must not get an old one.
func (h *host) prepareFolder(ctx context.Context, ref driver.InstanceRef) error {
	owner, err := h.folderOwner(ctx, ref.InstanceID)
	if err != nil {
		return err
	}
	f, what := newFolder(h.cfg.InstancesDir, ref.InstanceID), describe("prepare the folder of", ref.InstanceID)
	if other := h.otherHost(f); other != "" {
		return sameDirError(other)
	}
	made, err := f.madeBy()
	if err == nil && made != ref.OperationID && (isFile(f.incoming()) || h.departures.has(ref.InstanceID)) {
		made, err = "", h.removeDisks(ctx, ref.InstanceID) // a live migration has left them
	}
	if err != nil {
		return fileError(what, err)
	}
	if made != "" && made != ref.OperationID {
		return conflict("instance %s: disks of operation %s are still in %s; destroy the instance with its disks, "+
			"or recover it", ref.InstanceID, made, f.path())
	}
	if err := f.prepare(owner, h.selinux); err != nil {
		return fileError(what, err)
	}
	return fileError(what, h.claim(f, ref.OperationID))
}

func sameDirError(other string) error {
	return conflict("host %s has the same instances_dir; on shared storage, give each host a directory of its own",
		other)
}

// begin is lock for a call that changes a guest. It closes the guest's open disks, unless the call is
// stale, which the caller must refuse.
func (d *Driver) begin(ctx context.Context, ref driver.InstanceRef) (*host, func(), error) {
	h, err := d.configured()
	if err != nil {
		return nil, nil, err
	}
	if err := h.closeDisks(ctx, ref); err != nil { // OpenDisks holds the lock while it prepares
		return nil, nil, err
	}
	h, unlock, err := d.lock(ctx, ref.InstanceID)
	if err != nil {
		return nil, nil, err
	}
	if err := h.closeDisks(ctx, ref); err != nil { // those of a call that got the lock first
		unlock()
		return nil, nil, err
	}
	return h, unlock, nil
}

// lock returns the configured host and locks the instance.
func (d *Driver) lock(ctx context.Context, instanceID string) (*host, func(), error) {
	h, err := d.configured()
	if err != nil {
		return nil, nil, err
	}
	unlock, err := d.locks.Lock(ctx, instanceID)
	return h, unlock, err
}

// checkRoot refuses a spec with neither a root volume nor an image for a root disk.
func checkRoot(spec *driver.InstanceSpec) error {
	if spec.RootVolume() != nil {
		return nil
	}
	return checkImage(spec)
}

// checkImage refuses a spec of whose image no disk can be made.
func checkImage(spec *driver.InstanceSpec) error {
	switch {
	case spec.Image == nil:
		return invalid("instance %s has no image to make a disk of", spec.InstanceID)
	case spec.Image.Format != "qcow2" && spec.Image.Format != "raw":
		return invalid("image %s: format %q is not supported; it may be qcow2 or raw", spec.Image.ID, spec.Image.Format)
	}
	return nil
}

// checkSpec refuses what no host could make a guest of.
func checkSpec(spec *driver.InstanceSpec) error {
	switch {
	case !isInstanceID(spec.InstanceID):
		return invalid("instance id %q is no uuid in lower case with hyphens", spec.InstanceID)
	case spec.VCPUs < 1:
		return invalid("instance %s: %d vCPUs; 1 or more", spec.InstanceID, spec.VCPUs)
	case spec.MemoryMiB < 1:
		return invalid("instance %s: %d MiB of memory; 1 or more", spec.InstanceID, spec.MemoryMiB)
	case spec.RootGiB < 0 || spec.EphemeralGiB < 0 || spec.SwapMiB < 0:
		return invalid("instance %s: a disk has a negative size", spec.InstanceID)
	case len(spec.EphemeralDisks) > len(ephemeralRoles) || slices.ContainsFunc(spec.EphemeralDisks, isInvalidEphemeral):
		return invalid("instance %s: invalid ephemeral disks %v (want at most two, with ext2, ext3, ext4, xfs, vfat "+
			"or ntfs)", spec.InstanceID, spec.EphemeralDisks)
	case strings.ContainsFunc(spec.Hostname, unicode.IsControl):
		return invalid("instance %s: hostname %q has control characters", spec.InstanceID, spec.Hostname)
	}
	for _, nic := range spec.Interfaces {
		if _, err := net.ParseMAC(nic.MAC); err != nil {
			return invalid("interface %s: MAC address %q is not valid", nic.ID, nic.MAC)
		}
		if nic.VhostUser == nil && nic.HostDevice == nil && (nic.Tap == nil || nic.Tap.Device == "") {
			return invalid("interface %s has no tap device", nic.ID)
		}
	}
	for _, v := range spec.Volumes {
		if err := v.Validate(); err != nil {
			return err
		}
	}
	_, err := domain.Secrets(spec.InstanceID, spec.Volumes...)
	return err
}

// Destroy cuts the guest's power, removes its definition with what libvirt keeps of it, and its
// folder when req.DestroyDisks. While libvirtd cannot be reached nothing is removed: the guest may
// be running. Errors: ErrConflict for a stale generation, ErrUnavailable, ErrTimeout.
func (d *Driver) Destroy(ctx context.Context, req *driver.DestroyRequest) error {
	if h, err := d.configured(); err == nil {
		h.pathLocks.release(req.InstanceID)
	}
	h, unlock, err := d.begin(ctx, req.InstanceRef)
	if err != nil {
		return err
	}
	defer unlock()
	if !isInstanceID(req.InstanceID) {
		return nil
	}
	if err := h.fences.Check(req.InstanceRef); err != nil {
		return err
	}
	g, err := h.find(ctx, req.InstanceID)
	if err != nil {
		return err
	}
	// A full disk may have no room for the record until this call has freed some.
	if err := h.fences.Admit(req.InstanceRef, g.generation()); isKind(err, driver.KindExhausted) {
		defer func() { _ = h.fences.Admit(req.InstanceRef, 0) }()
	} else if err != nil {
		return err
	}
	if g != nil {
		if err := h.powerOff(ctx, g); err != nil {
			return err
		}
		if req.DestroyDisks && h.storage.pool != nil { // if Ceph fails, no call follows, but the sweep does
			if err := h.departures.write(g.id, nil); err != nil { // as on a full disk, which Destroy must free
				h.log.Warn("removal of disks not recorded", "instance_id", g.id, "error", err)
			}
		}
		if err := h.undefine(ctx, g, req.DestroyDisks); err != nil {
			return err
		}
	}
	if err := cmp.Or(mdev.Host.Remove(req.InstanceID, nil), h.setSecrets(ctx, req.InstanceID, ""),
		h.releaseUnits(ctx, req.InstanceID)); err != nil {
		return err
	}
	if err := h.credentials.remove(req.InstanceID); err != nil {
		return fileError(describe("remove the credentials of", req.InstanceID), err)
	}
	if !req.DestroyDisks || g == nil && h.otherHost(newFolder(h.cfg.InstancesDir, req.InstanceID)) != "" {
		return nil
	}
	return h.removeDisks(ctx, req.InstanceID)
}

// undefine removes a guest's definition with what libvirt keeps of it. The variables of its firmware
// and its TPM count as disks.
func (h *host) undefine(ctx context.Context, g *guest, withDisks bool) error {
	flags := golibvirt.DomainUndefineManagedSave | golibvirt.DomainUndefineSnapshotsMetadata |
		golibvirt.DomainUndefineCheckpointsMetadata
	switch {
	case h.cfg.containers():
		flags = 0
	case withDisks:
		flags |= golibvirt.DomainUndefineNvram
	case g.hasTPM:
		flags |= golibvirt.DomainUndefineKeepNvram | golibvirt.DomainUndefineKeepTpm
	default:
		flags |= golibvirt.DomainUndefineKeepNvram
	}
	err := do(ctx, h.link, describe("undefine", g.id), func(s *session) error {
		return s.DomainUndefineFlags(g.domain, flags)
	})
	if isKind(err, driver.KindNotFound) {
		return nil
	}
	return err
}

// removeDisks removes all that the host has of an instance without a domain.
func (h *host) removeDisks(ctx context.Context, id string) error {
	f := newFolder(h.cfg.InstancesDir, id)
	err := errors.Join(f.removePrivateSockets(), h.storage.removeAll(ctx, id), os.RemoveAll(f.path()+closedSuffix))
	// libvirt removes the TPM only with a definition that has one.
	if tpm := os.RemoveAll(filepath.Join(h.cfg.TPMStateDir, id)); !errors.Is(tpm, fs.ErrPermission) {
		err = errors.Join(err, tpm)
	}
	if err == nil {
		err = errors.Join(h.credentials.remove(id), h.unrescued.remove(id), h.departures.remove(id),
			h.cfg.permits().remove(id), removeFiles(h.probeFile(id)))
	}
	return cmp.Or(fileError(describe("remove the disks of", id), err), h.setSecrets(ctx, id, ""),
		h.releaseUnits(ctx, id))
}

// powerOff ends the hypervisor process. A guest that is off, or gone, is success.
func (h *host) powerOff(ctx context.Context, g *guest) error {
	for try := 1; ; try++ {
		err := do(ctx, h.slow, describe("cut the power of", g.id), func(s *session) error {
			return s.DomainDestroyFlags(g.domain, golibvirt.DomainDestroyDefault)
		})
		switch {
		case err == nil, isKind(err, driver.KindNotFound):
			return nil
		case ctx.Err() != nil:
			return err
		}
		// libvirt says "not running" and "did not die" with errors that differ from version to
		// version; the state tells.
		p, stateErr := h.power(ctx, g)
		if isKind(stateErr, driver.KindNotFound) || stateErr == nil && !p.on() {
			return nil
		}
		if try == destroyTries || stateErr != nil {
			return errors.Join(err, stateErr)
		}
		select {
		case <-time.After(time.Second):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// List returns every guest of this driver's.
func (d *Driver) List(ctx context.Context) ([]*driver.InstanceStatus, error) {
	h, err := d.configured()
	if err != nil {
		return nil, err
	}
	return h.list(ctx)
}

// Inspect returns one guest. Errors: ErrNotFound, ErrUnavailable, ErrTimeout.
func (d *Driver) Inspect(ctx context.Context, instanceID string) (*driver.InstanceStatus, error) {
	h, err := d.configured()
	if err != nil {
		return nil, err
	}
	g, err := h.mustFind(ctx, instanceID)
	if err != nil {
		return nil, err
	}
	return h.status(ctx, g)
}

// Recover finds the guest again. A running one is not touched, except that a definition that
// libvirt lost is given back to it; one that is only a folder with its disks is defined and stays
// off. Errors: ErrNotFound when there is neither, ErrConflict for a stale generation, and those of
// Create.
func (d *Driver) Recover(ctx context.Context, spec *driver.InstanceSpec) (*driver.InstanceStatus, error) {
	h, unlock, err := d.lock(ctx, spec.InstanceID)
	if err != nil {
		return nil, err
	}
	defer unlock()
	if err := h.fences.Check(spec.InstanceRef); err != nil {
		return nil, err
	}
	g, err := h.find(ctx, spec.InstanceID)
	if err != nil {
		return nil, err
	}
	if g == nil && !h.hasDisks(spec) {
		return nil, notFound(spec.InstanceID)
	}
	if err := h.fences.Admit(spec.InstanceRef, g.generation()); err != nil {
		return nil, err
	}
	if g != nil { // the domain proves that the folder is this host's, whatever name it carries
		h.adopt(g.folder)
	}
	if g == nil || !h.persistent(ctx, g) {
		g, err = h.restoreDefinition(ctx, spec, g)
	} else {
		err = h.supplySecrets(ctx, spec)
	}
	if err != nil {
		return nil, err
	}
	return h.status(ctx, g)
}

// persistent says whether a guest has a definition beside its process. When libvirt does not say,
// it is taken to have one: nothing is changed on a guess.
func (h *host) persistent(ctx context.Context, g *guest) bool {
	answer, err := call(ctx, h.link, describe("look at", g.id), func(s *session) (int32, error) {
		return s.DomainIsPersistent(g.domain)
	})
	return err != nil || answer == 1
}

// hasDisks reports whether the host has the current disks of an instance: not those that a live
// migration has yet to fill, or has taken elsewhere.
func (h *host) hasDisks(spec *driver.InstanceSpec) bool {
	id := spec.InstanceID
	f := newFolder(h.cfg.InstancesDir, id)
	if !isInstanceID(id) || h.otherHost(f) != "" || isFile(f.incoming()) || h.departures.has(id) {
		return false
	}
	return h.storage.find(id, domain.Root) != nil || spec.RootVolume() != nil && isFile(f.operation())
}

// restoreDefinition defines a guest whose disks are there. old is its running process, or nil. The
// operation that its status names stays that of the disks' maker.
func (h *host) restoreDefinition(ctx context.Context, spec *driver.InstanceSpec, old *guest) (*guest, error) {
	owner, err := h.folderOwner(ctx, spec.InstanceID)
	if err != nil {
		return nil, err
	}
	f := newFolder(h.cfg.InstancesDir, spec.InstanceID)
	made, err := f.madeBy()
	if err = errors.Join(err, f.prepare(owner, h.selinux)); err != nil {
		return nil, fileError(describe("recover", spec.InstanceID), err)
	}
	h.log.Warn("the definition of an instance was lost and is made again", "instance_id", spec.InstanceID)
	return h.define(ctx, definition{spec: spec, operation: cmp.Or(made, spec.OperationID), old: old})
}

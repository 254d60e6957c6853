package libvirt

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"time"

	golibvirt "github.com/digitalocean/go-libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/disktool"
	"github.com/kilonova-cloud/kilonova/drivers/libvirt/domain"
	"github.com/kilonova-cloud/kilonova/plugins/atomicfile"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// Snapshot writes the root disk as of one moment, whole and without its base image. QEMU copies the
// disk of a running guest while that goes on. If the guest has an agent, its file systems are frozen
// for that moment; otherwise they are as after a power cut. Errors: ErrConflict if req.Quiesce
// cannot be met, the guest has a root volume, or its disks are encrypted and req has no key.
func (d *Driver) Snapshot(ctx context.Context, req *driver.SnapshotRequest) error {
	if req.Format != "qcow2" && req.Format != "raw" {
		return invalid("snapshot format %q: qcow2 or raw is right", req.Format)
	}
	keyed := req.Key != ""
	if keyed && req.Format != "qcow2" {
		return invalid("invalid format %q of an encrypted snapshot (want qcow2)", req.Format)
	}
	return d.act(ctx, req.InstanceRef, "snapshot", func(h *host, g *guest, p power) error {
		if !h.hasRootDisk(g) {
			return conflict("instance %s boots from a volume; take a snapshot of the volume", g.id)
		}
		if g.encrypted() && !keyed {
			return conflict("the root disk of instance %s is encrypted, and an image of it would not be", g.id)
		}
		if keyed && !g.encrypted() {
			return conflict("the root disk of instance %s is not encrypted, so its image takes no key", g.id)
		}
		root, err := h.rootDisk(ctx, g.id, g, nil)
		if err != nil {
			return err
		}
		if p.on() && g.disk(root.Path) == nil {
			return driver.Errorf(driver.KindInternal, "%s: its domain has no disk %s", describe("snapshot", g.id),
				root.Path)
		}
		whole := req.Path + ".new"
		defer os.Remove(whole)
		if keyed {
			err = h.snapshotEncrypted(ctx, g, p, root, whole, req)
		} else {
			err = h.snapshotPlain(ctx, g, p, root, whole, req)
		}
		if err == nil {
			err = atomicfile.Replace(whole, req.Path)
		}
		return fileError(describe("snapshot", g.id), err)
	})
}

func (h *host) snapshotPlain(ctx context.Context, g *guest, p power, root *domain.Disk, path string,
	req *driver.SnapshotRequest) error {
	copied := &domain.Disk{Path: g.folder.snapshot(), Format: "qcow2"}
	defer os.Remove(copied.Path)
	if err := removeFiles(copied.Path); err != nil {
		return err
	}
	if p.on() {
		job := &backupJob{what: describe("snapshot", g.id), mustFreeze: req.Quiesce}
		job.add(g.disk(root.Path).target, copied)
		if _, err := h.beginBackup(ctx, g, p, job); err != nil {
			return err
		}
		if err := h.awaitBackup(ctx, g, job); err != nil {
			return err
		}
		root = copied
	}
	// Also after a backup, which writes out the zeros of a raw disk.
	return h.storage.qemuImg.CopyTo(ctx, root, path, req.Format)
}

// snapshotEncrypted copies the disk of a running guest to a scratch file first, which is encrypted too.
func (h *host) snapshotEncrypted(ctx context.Context, g *guest, p power, root *domain.Disk, path string,
	req *driver.SnapshotRequest) error {
	if p.on() {
		o := &opening{verb: "snapshot", host: h, guest: g, req: &driver.OpenDisksRequest{Quiesce: req.Quiesce},
			unlock: func() {}}
		defer h.releaseScratch(g)
		watched, stop := o.watchSpace(ctx)
		copies, err := o.copyToScratch(watched, p, []disktool.Source{{Name: driver.RootDisk, Disk: root}},
			func() error { return nil })
		err = cmp.Or(context.Cause(watched), err)
		stop()
		if err != nil {
			return err
		}
		root = copies[0].Disk
	}
	return h.storage.qemuImg.CopyWithKey(ctx, root, path, []byte(req.Key))
}

// frozen calls f while the file systems of a running guest are frozen, and reports whether they were.
// If they cannot be, it calls f all the same, unless required is set.
func (h *host) frozen(ctx context.Context, g *guest, required bool, f func() error) (bool, error) {
	if g.hasAgent {
		defer func() { // also after a freeze that has failed halfway, and after the end of ctx
			if err := h.thaw(h.ctx, g); err != nil {
				h.log.Warn("file systems not thawed", "instance_id", g.id, "error", err)
			}
		}()
	}
	err := h.freeze(ctx, g)
	if err != nil && required {
		return false, err
	}
	if err != nil && g.hasAgent {
		h.log.Warn("file systems not frozen for a copy", "instance_id", g.id, "error", err)
	}
	return err == nil, f()
}

// backupPoll is how often a copy that QEMU makes is looked at.
const backupPoll = 200 * time.Millisecond

// backupJob has QEMU copy disks of a running guest as they are in one moment. Until a block is copied,
// a write of the guest to it waits for that, and fails if the copy does.
type backupJob struct {
	what       string // for errors
	mustFreeze bool
	flags      golibvirt.DomainBackupBeginFlags
	disks      []libvirtxml.DomainBackupPushDisk
	// socket, if set, makes QEMU export the disks there by their targets. The files then get only the data that
	// the guest overwrites, and the job runs until it is ended.
	socket string
}

func (j *backupJob) marshal() (string, error) {
	if j.socket == "" {
		disks := &libvirtxml.DomainBackupPushDisks{Disks: j.disks}
		return (&libvirtxml.DomainBackup{Push: &libvirtxml.DomainBackupPush{Disks: disks}}).Marshal()
	}
	pull := &libvirtxml.DomainBackupPull{Disks: &libvirtxml.DomainBackupPullDisks{},
		Server: &libvirtxml.DomainBackupPullServer{UNIX: &libvirtxml.DomainBackupPullServerUNIX{Socket: j.socket}}}
	for _, d := range j.disks {
		pull.Disks.Disks = append(pull.Disks.Disks, libvirtxml.DomainBackupPullDisk{Name: d.Name, Backup: d.Backup,
			ExportName: d.Name, Driver: d.Driver, Scratch: d.Target})
	}
	return (&libvirtxml.DomainBackup{Pull: pull}).Marshal()
}

// add has the disk with a target, such as vda, copied to a qcow2 file.
func (j *backupJob) add(target string, to *domain.Disk) {
	source := to.Source()
	source.File.SecLabel = nil // libvirt lends the file to QEMU's user
	j.disks = append(j.disks, libvirtxml.DomainBackupPushDisk{Name: target, Backup: "yes", Target: source,
		Driver: &libvirtxml.DomainBackupDiskDriver{Type: "qcow2"}})
}

// beginBackup starts a job, and reports whether the guest's file systems were frozen for it. The copy of
// an earlier call that nobody waits for any more is ended first.
func (h *host) beginBackup(ctx context.Context, g *guest, p power, job *backupJob) (frozen bool, err error) {
	text, err := job.marshal()
	if err != nil {
		return false, fmt.Errorf("describe the copy: %w", err)
	}
	if busy, _ := h.backupState(ctx, g, 0); busy == golibvirt.DomainJobUnbounded {
		h.endBackup(g)
	}
	begin := func() error {
		if err := ctx.Err(); err != nil {
			return err
		}
		// Not ctx: a call that went on after its end would start a job that nothing watches.
		return do(h.ctx, h.slow, job.what, func(s *session) error {
			return s.DomainBackupBegin(g.domain, text, nil, job.flags)
		})
	}
	if p.state != golibvirt.DomainRunning {
		return false, begin()
	}
	return h.frozen(ctx, g, job.mustFreeze, begin)
}

// awaitBackup returns when the copies are whole. When ctx ends the job does, too.
func (h *host) awaitBackup(ctx context.Context, g *guest, job *backupJob) error {
	tick := time.NewTicker(backupPoll)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			h.endBackup(g)
			return ctx.Err()
		}
		state, err := h.backupState(ctx, g, 0)
		if state == golibvirt.DomainJobUnbounded || state == golibvirt.DomainJobBounded {
			continue
		}
		if err == nil {
			state, err = h.backupState(ctx, g, golibvirt.DomainJobStatsCompleted)
		}
		switch {
		case (isKind(err, driver.KindTimeout) || isKind(err, driver.KindUnavailable)) && h.ctx.Err() == nil:
			continue // QEMU goes on copying while libvirtd does not answer
		case err != nil:
			h.endBackup(g)
			return err
		case state != golibvirt.DomainJobCompleted:
			return driver.Errorf(driver.KindInternal,
				"%s: QEMU did not finish the copy (job state %d); is there room in instances_dir?", job.what, state)
		}
		return nil
	}
}

func (h *host) backupState(ctx context.Context, g *guest,
	flags golibvirt.DomainGetJobStatsFlags) (golibvirt.DomainJobType, error) {
	return call(ctx, h.link, describe("look at the copy of", g.id),
		func(s *session) (golibvirt.DomainJobType, error) {
			state, _, err := s.DomainGetJobStats(g.domain, flags)
			return golibvirt.DomainJobType(state), err
		})
}

// endBackup ends a copy, and returns when it is over or libvirt has had its time. It has a time of
// its own: the caller's is over.
func (h *host) endBackup(g *guest) {
	ctx, cancel := context.WithTimeout(h.ctx, 10*time.Second)
	defer cancel()
	_ = do(ctx, h.link, describe("end the copy of", g.id), func(s *session) error {
		return s.DomainAbortJob(g.domain)
	})
	for ctx.Err() == nil {
		if state, err := h.backupState(ctx, g, 0); err != nil || state == golibvirt.DomainJobNone {
			return
		}
		select {
		case <-time.After(backupPoll):
		case <-ctx.Done():
		}
	}
}

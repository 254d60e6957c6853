package libvirt

import (
	"context"
	"fmt"
	"os"
	"time"

	golibvirt "github.com/digitalocean/go-libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/domain"
	"github.com/kilonova-cloud/kilonova/plugins/atomicfile"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// Snapshot writes the root disk as of one moment, whole and without its base image. QEMU copies the
// disk of a running guest while that goes on. If the guest has an agent, its file systems are frozen
// for that moment; otherwise they are as after a power cut. Errors: ErrConflict if req.Quiesce
// cannot be met, or the guest has a root volume or encrypted disks.
func (d *Driver) Snapshot(ctx context.Context, req *driver.SnapshotRequest) error {
	if req.Format != "qcow2" && req.Format != "raw" {
		return invalid("snapshot format %q: qcow2 or raw is right", req.Format)
	}
	return d.act(ctx, req.InstanceRef, "snapshot", func(h *host, g *guest, p power) error {
		if !h.hasRootDisk(g) {
			return conflict("instance %s boots from a volume; take a snapshot of the volume", g.id)
		}
		if g.encrypted() {
			return conflict("the root disk of instance %s is encrypted, and an image of it would not be", g.id)
		}
		root, err := h.rootDisk(ctx, g.id, g, nil)
		if err != nil {
			return err
		}
		copied, whole := g.folder.snapshot(), req.Path+".new"
		defer os.Remove(copied)
		defer os.Remove(whole)
		if err = removeFiles(copied); err == nil && p.on() {
			err = h.backUp(ctx, g, root.Path, copied, p.state == golibvirt.DomainRunning, req.Quiesce)
			root = &domain.Disk{Path: copied, Format: "qcow2"}
		}
		if err == nil { // also after a backup, which writes out the zeros of a raw disk
			err = h.storage.qemuImg.CopyTo(ctx, root, whole, req.Format)
		}
		if err == nil {
			err = atomicfile.Replace(whole, req.Path)
		}
		return fileError(describe("snapshot", g.id), err)
	})
}

// frozen calls f while the file systems of a running guest are frozen. If they cannot be, it calls f
// all the same, unless required is set.
func (h *host) frozen(ctx context.Context, g *guest, required bool, f func() error) error {
	if g.hasAgent {
		defer func() { // also after a freeze that has failed halfway, and after the end of ctx
			if err := h.thaw(h.ctx, g); err != nil {
				h.log.Warn("file systems not thawed", "instance_id", g.id, "error", err)
			}
		}()
	}
	if err := h.freeze(ctx, g); err != nil && required {
		return err
	} else if err != nil && g.hasAgent {
		h.log.Warn("file systems not frozen for a snapshot", "instance_id", g.id, "error", err)
	}
	return f()
}

// backupPoll is how often a copy that QEMU makes is looked at.
const backupPoll = 200 * time.Millisecond

// backUp has QEMU copy a running guest's disk as it is in this moment. The copy of an earlier call
// that nobody waits for any more is ended first. When ctx ends the copy does, too.
func (h *host) backUp(ctx context.Context, g *guest, path, to string, freeze, mustFreeze bool) error {
	disk := g.disk(path)
	if disk == nil {
		return driver.Errorf(driver.KindInternal, "%s: its domain has no disk %s", describe("snapshot", g.id), path)
	}
	text, err := (&libvirtxml.DomainBackup{
		Push: &libvirtxml.DomainBackupPush{
			Disks: &libvirtxml.DomainBackupPushDisks{Disks: []libvirtxml.DomainBackupPushDisk{{
				Name: disk.target, Backup: "yes", Driver: &libvirtxml.DomainBackupDiskDriver{Type: "qcow2"},
				Target: &libvirtxml.DomainDiskSource{File: &libvirtxml.DomainDiskSourceFile{File: to}}}}}}}).Marshal()
	if err != nil {
		return fmt.Errorf("describe the copy: %w", err)
	}
	what := describe("snapshot", g.id)
	if busy, _ := h.backupState(ctx, g, 0); busy == golibvirt.DomainJobUnbounded {
		h.endBackup(g)
	}
	begin := func() error {
		return do(ctx, h.link, what, func(s *session) error { return s.DomainBackupBegin(g.domain, text, nil, 0) })
	}
	if freeze {
		err = h.frozen(ctx, g, mustFreeze, begin)
	} else {
		err = begin()
	}
	if err != nil {
		return err
	}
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
		if err != nil {
			h.endBackup(g)
			return err
		}
		if state == golibvirt.DomainJobUnbounded || state == golibvirt.DomainJobBounded {
			continue
		}
		if state, err = h.backupState(ctx, g, golibvirt.DomainJobStatsCompleted); err != nil {
			return err
		}
		if state != golibvirt.DomainJobCompleted {
			return driver.Errorf(driver.KindInternal,
				"%s: QEMU did not finish the copy (job state %d); is there room in instances_dir?", what, state)
		}
		return nil
	}
}

func (h *host) backupState(ctx context.Context, g *guest,
	flags golibvirt.DomainGetJobStatsFlags) (golibvirt.DomainJobType, error) {
	return call(ctx, h.link, describe("look at the snapshot of", g.id),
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
	_ = do(ctx, h.link, describe("end the snapshot of", g.id), func(s *session) error {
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

package libvirt

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	golibvirt "github.com/digitalocean/go-libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/domain"
	"github.com/kilonova-cloud/kilonova/drivers/libvirt/nbd"
	"github.com/kilonova-cloud/kilonova/internal/wait"
	"github.com/kilonova-cloud/kilonova/plugins/diskspace"
)

const (
	// volumePoll is how often the driver looks at the guests whose volumes need attention.
	volumePoll = 500 * time.Millisecond
	// longestBackoff bounds the growing wait between the resumes of a guest whose volume keeps
	// failing, as on a full store.
	longestBackoff = 30 * time.Second
)

// volumeWatch has the guests whose volumes may need attention: each one that has had an event, and
// all of them after a new connection to libvirtd.
type volumeWatch struct {
	pending           sync.Map // by instance id
	resumes, warnings backoff
	// changedPaths has the instances whose QEMU may still have descriptors of lent files, because it was paused.
	changedPaths sync.Map
}

func (w *volumeWatch) add(id string) { w.pending.Store(id, true) }

// backoff spaces out the repetitions of an action for each instance.
type backoff struct {
	sync.Map // lastTry by instance id
}

type lastTry struct {
	at   time.Time
	wait time.Duration
}

// allow reports whether the action is due, and if so doubles the wait for the next one.
func (b *backoff) allow(id string, now time.Time) bool {
	stored, _ := b.Load(id)
	last, _ := stored.(lastTry)
	since := now.Sub(last.at)
	if since < last.wait {
		return false
	}
	if since > 2*longestBackoff {
		last.wait = 0
	}
	b.Store(id, lastTry{at: now, wait: min(max(2*last.wait, volumePoll), longestBackoff)})
	return true
}

// watchVolumes calls tendVolumes for each pending guest, until that has nothing left to do.
func (h *host) watchVolumes() {
	var busy sync.Map // by instance: a QEMU that hangs must not delay other guests
	for wait.Sleep(h.ctx, volumePoll) {
		for key := range h.watch.pending.Range {
			id := key.(string)
			if _, running := busy.LoadOrStore(id, true); running {
				continue
			}
			h.watch.pending.Delete(id)
			h.wait.Go(func() {
				defer busy.Delete(id)
				if unlock, err := h.locks.Lock(h.ctx, id); err == nil {
					defer unlock()
					h.protectVolumes(h.ctx, id)
				}
			})
		}
	}
}

// protectVolumes calls tendVolumes, and leaves what fails to watchVolumes: meanwhile a guest without
// a reconnect delay is paused when its server goes, and loses nothing. The caller holds the lock.
func (h *host) protectVolumes(ctx context.Context, id string) {
	ctx, cancel := context.WithTimeout(ctx, time.Duration(h.cfg.CallTimeout))
	defer cancel()
	if err := h.tendVolumes(ctx, id); err != nil {
		h.log.Debug("volumes need another look", "instance_id", id, "error", err)
		h.watch.add(id)
	}
}

// tendVolumes disconnects unused iSCSI and NVMe volumes, gives the NBD disks of a running guest their
// reconnect delay, and resumes a guest that an I/O error has paused. It returns an error if it has to be
// called again.
func (h *host) tendVolumes(ctx context.Context, id string) error {
	if err := h.releaseUnits(ctx, id); err != nil { // the sweep brings the instance back
		h.log.Warn("volume not disconnected", "instance_id", id, "error", err)
	}
	g, err := h.find(ctx, id)
	if err != nil || g == nil {
		h.watch.resumes.Delete(id)
		h.watch.warnings.Delete(id)
		h.watch.changedPaths.Delete(id)
		return err
	}
	p, err := h.power(ctx, g)
	if err == nil {
		err = h.limitPathPause(ctx, g, p)
	}
	if err != nil || p.state != golibvirt.DomainRunning && !p.ioError() {
		return err
	}
	if len(g.volumes) == 0 && !p.ioError() {
		return removeFiles(g.folder.held())
	}
	if err := h.checkNotMigrating(ctx, g); err != nil {
		return err
	}
	if p.ioError() {
		return h.resumeAfterError(ctx, g)
	}
	err = removeFiles(g.folder.held())
	if _, changed := h.watch.changedPaths.LoadAndDelete(id); changed {
		err = errors.Join(err, closeDescriptors(h.monitor(ctx, g)))
	}
	for i := range g.volumes {
		if disk := &g.volumes[i]; nbd.NeedsDelay(disk) {
			err = errors.Join(err, h.setDelay(ctx, g, disk))
		}
	}
	return err
}

func (h *host) setDelay(ctx context.Context, g *guest, disk *libvirtxml.DomainDisk) error {
	if nodes, err := nbd.Inspect(h.monitor(ctx, g), disk); err != nil || nodes.HasWall() || nodes.HasFiles() {
		return err
	}
	// QEMU's monitor would hang with a server that accepts connections and does not answer.
	if err := checkServer(ctx, disk); err != nil {
		return err
	}
	err := nbd.SetDelay(h.monitor(ctx, g), disk, domain.ReconnectDelay)
	if err != nil && h.watch.warnings.allow(g.id, time.Now()) {
		h.log.Warn("reconnect delay not set", "instance_id", g.id, "volume", domain.VolumeID(disk), "error", err)
	}
	return err
}

// checkServer returns an error if a disk is on NBD and its server is away.
func checkServer(ctx context.Context, disk *libvirtxml.DomainDisk) (err error) {
	if export, ok := nbd.ExportOf(disk); ok {
		_, err = export.Size(ctx)
	}
	return err
}

// checkPath is checkServer for a disk whose guest may have its files. It also reports whether the disk is held.
func (h *host) checkPath(ctx context.Context, g *guest, disk *libvirtxml.DomainDisk) (held bool, err error) {
	if _, onNBD := nbd.ExportOf(disk); !onNBD {
		return false, nil
	}
	nodes, err := nbd.Inspect(h.monitor(ctx, g), disk)
	if err != nil || nodes.HasWall() || nodes.HasFiles() {
		return nodes.HasWall(), err
	}
	return false, checkServer(ctx, disk)
}

// resumeAfterError resumes a guest when the servers of its failed volumes answer, and its failed local disks have room.
// QEMU repeats the failed requests, and pauses the guest again if they still fail.
func (h *host) resumeAfterError(ctx context.Context, g *guest) error {
	if isFile(g.folder.held()) {
		return nil
	}
	failed, err := h.diskErrors(ctx, g)
	if err != nil {
		return err
	}
	for _, f := range failed {
		i := slices.IndexFunc(g.volumes, func(d libvirtxml.DomainDisk) bool { return d.Target.Dev == f.Disk })
		if i < 0 { // only a lack of space pauses a guest for a local disk
			if err := h.checkRoomToResume(ctx); err != nil {
				return err
			}
			continue
		}
		if held, err := h.checkPath(ctx, g, &g.volumes[i]); held || err != nil {
			return err
		}
	}
	if !h.watch.resumes.allow(g.id, time.Now()) {
		return errors.New("the guest was resumed a moment ago")
	}
	h.log.Info("resuming a guest after an I/O error of a disk", "instance_id", g.id)
	h.watch.add(g.id)
	return do(ctx, h.slow, describe("unpause", g.id), func(s *session) error { return s.DomainResume(g.domain) })
}

// checkRoomToResume returns an error while the storage of the local disks is full. It waits for more than a few free
// blocks, which the guest would take from the agent at once.
func (h *host) checkRoomToResume(ctx context.Context) error {
	total, free, err := h.storage.space(ctx)
	if err == nil && (diskspace.Space{Total: total, Free: free}).Exhausted(0) {
		return errors.New("the storage of the disks is full")
	}
	return err
}

// diskErrors returns the disks of a running guest whose last request has failed.
func (h *host) diskErrors(ctx context.Context, g *guest) ([]golibvirt.DomainDiskError, error) {
	return call(ctx, h.slow, describe("read the disk errors of", g.id),
		func(s *session) ([]golibvirt.DomainDiskError, error) {
			failed, _, err := s.DomainGetDiskErrors(g.domain, uint32(len(g.disks)+len(g.volumes)), 0)
			return failed, err
		})
}

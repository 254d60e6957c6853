package libvirt

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"time"

	golibvirt "github.com/digitalocean/go-libvirt"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/disktool"
	"github.com/kilonova-cloud/kilonova/drivers/libvirt/domain"
	"github.com/kilonova-cloud/kilonova/internal/wait"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// Scratch files hold the copies of a running guest's disks. A write of the guest fails if QEMU cannot copy
// the old data first, so they must never run out of space. The driver reserves the space, and ends the job
// when the file system gets full all the same. Only a job that exports the disks may run without the reserve.
// The files exist from before the freeze until the job is known to be over, so they also tell a new driver
// which guests to look at.
const (
	scratchPrefix = "backup-"
	// spacePoll is how often the free space is read during a copy.
	spacePoll = 20 * time.Millisecond
	// scratchRetry is the time between attempts to remove scratch files.
	scratchRetry = 2 * time.Second
)

// scratchName ends with the name of the guest's AppArmor profile, so that packaging/apparmor/kilonova can allow
// each guest its own files. libvirt's rule for a scratch file is lost whenever it takes another file from the guest.
func scratchName(id string, disk int) string {
	return fmt.Sprintf("%s%d.libvirt-%s", scratchPrefix, disk, id)
}

// scratch is the copy of one disk.
type scratch struct {
	target string // of the disk in the guest, such as vda
	size   int64  // of the disk
	space  int64  // that the file is expected to take
	file   *domain.Disk
}

// copyToScratch copies disks of a running guest as of one moment, and returns the copies. It calls begun
// right after that moment. The caller calls releaseScratch, also after an error.
func (o *opening) copyToScratch(ctx context.Context, p power, sources []disktool.Source,
	begun func() error) (copies []disktool.Source, _ error) {
	job := &backupJob{}
	files, err := o.beginJob(ctx, p, job, sources)
	if err != nil {
		return nil, err
	}
	if err := begun(); err != nil {
		return nil, err
	}
	o.unlock()
	for i, s := range files {
		copies = append(copies, disktool.Source{Name: sources[i].Name, Disk: s.file})
	}
	return copies, o.host.awaitBackup(ctx, o.guest, job)
}

// beginJob makes a scratch file for each source, and begins the job with them.
func (o *opening) beginJob(ctx context.Context, p power, job *backupJob,
	sources []disktool.Source) (files []*scratch, err error) {
	h, g := o.host, o.guest
	if err := h.removeScratch(ctx, g.id); err != nil {
		return nil, err
	}
	// Only this call needs the key, so the files are useless to anyone else.
	key := []byte(rand.Text())
	secret, secretID := domain.ScratchSecret(g.id, key)
	job.what, job.mustFreeze = o.what(), o.req.Quiesce
	job.flags = golibvirt.DomainBackupBeginReuseExternal
	encrypted := false
	for i, source := range sources {
		s, err := o.planScratch(ctx, source)
		if err != nil {
			return nil, err
		}
		s.file = &domain.Disk{Path: g.folder.file(scratchName(g.id, i)), Format: "qcow2"}
		if isEncrypted(source) {
			s.file.Secret, s.file.Key = secretID, key
			encrypted = true
		}
		job.add(s.target, s.file)
		files = append(files, s)
	}
	if err := o.makeScratch(ctx, files, job.socket == ""); err != nil {
		return nil, err
	}
	if encrypted {
		defined, err := h.defineSecret(ctx, g.id, secret)
		if err != nil {
			return nil, err
		}
		defer func() { // one that stays goes with the instance's other secrets
			_ = do(h.ctx, h.link, job.what, func(s *session) error { return s.SecretUndefine(defined) })
		}()
	}
	o.result.Frozen, err = h.beginBackup(ctx, g, p, job)
	return files, err
}

func isEncrypted(s disktool.Source) bool {
	if s.Disk != nil {
		return s.Disk.Secret != ""
	}
	return s.Volume.Encryption != nil
}

// planScratch finds a disk in the running guest, and measures it.
func (o *opening) planScratch(ctx context.Context, source disktool.Source) (*scratch, error) {
	h, g := o.host, o.guest
	s := &scratch{}
	if source.Disk != nil {
		s.target = g.disk(source.Disk.Path).target
	} else {
		disk := g.volume(source.Name)
		if err := checkServer(ctx, disk); err != nil { // QEMU would wait for it while the guest is frozen
			return nil, driver.Errorf(driver.KindUnavailable, "%s: volume %s: %v", o.what(), source.Name, err)
		}
		s.target, source.Volume = disk.Target.Dev, withUnit(g.id, source.Volume)
	}
	capacity, err := call(ctx, h.slow, o.what(), func(c *session) (uint64, error) {
		_, capacity, _, err := c.DomainGetBlockInfo(g.domain, s.target, 0)
		return capacity, err
	})
	if err != nil {
		return nil, err
	}
	s.size = int64(capacity)
	data, err := h.dataBytes(ctx, source)
	if err != nil {
		h.log.Debug("disk counts with its whole size", "instance_id", g.id, "disk", source.Name, "reason", err)
		data = s.size
	}
	const tables = 4096 // qcow2 needs 10 bytes for each 64 KiB, and some headers
	s.space = min(data, s.size) + s.size/tables + 4*mib
	return s, ctx.Err()
}

// dataBytes returns how much of a disk QEMU will copy at most. It skips the rest as known zeros.
func (h *host) dataBytes(ctx context.Context, s disktool.Source) (int64, error) {
	q := h.storage.qemuImg
	switch {
	case s.Disk != nil && s.Disk.Format == "qcow2": // its tables change while the guest runs
		info, err := os.Stat(s.Disk.Path)
		if err != nil {
			return 0, err
		}
		if s.Disk.Base == nil {
			return info.Size(), nil
		}
		base, err := q.Size(ctx, s.Disk.Base) // not the size of its file, which may be compressed
		return info.Size() + base, err
	case s.Disk != nil:
		return q.DataBytes(ctx, s)
	case isEncrypted(s) || domain.VolumeFormat(s.Volume) != "raw" || s.Volume.ISCSI != nil || s.Volume.NFS != nil:
		return 0, errors.New("its holes are not known") // and a second login may end QEMU's
	}
	return q.DataBytes(ctx, s)
}

// scratchSpace is held from a check of the free space until that space is reserved.
var scratchSpace sync.Mutex

// makeScratch creates the files. QEMU could, but takes seconds for an encrypted one, with the guest frozen.
// Without mustFit, files that could outgrow the free space get no reserve.
func (o *opening) makeScratch(ctx context.Context, files []*scratch, mustFit bool) error {
	var needed int64
	for _, s := range files {
		needed += s.space
	}
	if err := o.checkSpace(needed); err != nil && mustFit {
		return err
	}
	for _, s := range files {
		if err := o.host.storage.qemuImg.Create(ctx, s.file, s.size, nil); err != nil {
			return err
		}
	}
	scratchSpace.Lock()
	defer scratchSpace.Unlock()
	err := o.checkSpace(needed)
	if err != nil && !mustFit {
		return o.checkSpace(0)
	}
	for _, s := range files {
		if err == nil {
			err = reserve(s.file.Path, s.space)
		}
	}
	return err
}

// checkSpace returns ErrExhausted unless so many bytes are free above the reserve.
func (o *opening) checkSpace(needed int64) error {
	cfg := o.host.cfg
	total, free, err := o.host.spaceOf(o.guest.folder.path())
	keep := cfg.reserve(total)
	switch {
	case err != nil || free-needed >= keep:
		return err
	case needed == 0:
		return driver.Errorf(driver.KindExhausted, "%s: the copy was ended, because %s has only %d MiB free "+
			"and must keep %d", o.what(), cfg.InstancesDir, free/mib, keep/mib)
	}
	return driver.Errorf(driver.KindExhausted, "%s: a copy of the running guest's disks needs %d MiB in %s, which has "+
		"%d MiB free and must keep %d; free space there, or stop the instance first", o.what(),
		(needed+mib-1)/mib, cfg.InstancesDir, free/mib, keep/mib)
}

// watchSpace returns a context that ends when the free space falls below the limit, and the function that ends
// the watch.
func (o *opening) watchSpace(ctx context.Context) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	var watcher sync.WaitGroup
	watcher.Go(func() {
		for wait.Sleep(ctx, spacePoll) {
			if err := o.checkSpace(0); err != nil {
				cancel(err)
			}
		}
	})
	return ctx, func() {
		cancel(nil)
		watcher.Wait()
	}
}

// scratchFiles returns the paths of the scratch files in a folder.
func (f folder) scratchFiles() (paths []string) {
	entries, _ := os.ReadDir(f.path()) // a missing folder has none
	for _, entry := range entries {
		if strings.HasPrefix(entry.Name(), scratchPrefix) {
			paths = append(paths, f.file(entry.Name()))
		}
	}
	return paths
}

// removeScratchFiles removes the sockets first, because only scratch files make a new driver look for them.
func (f folder) removeScratchFiles() error {
	return removeFiles(append([]string{f.privateSocket(pullSocket), f.file(pullSocket)}, f.scratchFiles()...)...)
}

// releaseScratch ends the job and removes the files of a call, or leaves that to sweepScratch.
func (h *host) releaseScratch(g *guest) {
	err := h.ensureNoBackup(h.ctx, g)
	if err == nil {
		err = g.folder.removeScratchFiles()
	}
	if err != nil {
		h.log.Warn("scratch files not removed, retrying", "instance_id", g.id, "error", err)
		h.scratchLeft.Store(true)
	}
}

// ensureNoBackup ends the guest's backup job, and returns nil when it is known to have none.
func (h *host) ensureNoBackup(ctx context.Context, g *guest) error {
	for try := 0; ; try++ {
		p, err := h.power(ctx, g)
		if isKind(err, driver.KindNotFound) || (err == nil && !p.on()) {
			return nil
		}
		j, err := h.job(ctx, g)
		if err != nil || !j.backsUp() {
			return err
		}
		if try > 0 {
			return driver.Errorf(driver.KindTimeout, "%s: QEMU does not end the job", describe("end the copy of", g.id))
		}
		h.endBackup(g)
	}
}

// removeScratch cleans up after an OpenDisks that could not, as when its driver was killed. The caller holds
// the instance's lock.
func (h *host) removeScratch(ctx context.Context, id string) error {
	f := newFolder(h.cfg.InstancesDir, id)
	if len(f.scratchFiles()) == 0 || h.otherHost(f) != "" {
		return nil
	}
	g, err := h.find(ctx, id)
	if err == nil && g != nil {
		err = h.ensureNoBackup(ctx, g)
	}
	if err != nil {
		return err
	}
	if g != nil && g.hasAgent {
		if err := h.thaw(ctx, g); err != nil { // the guest's owner controls the agent, so this is not repeated
			h.log.Warn("file systems not thawed", "instance_id", id, "error", err)
		}
	}
	return f.removeScratchFiles()
}

// sweepScratch calls removeScratch for all instances whenever scratchLeft is set, until that succeeds.
func (h *host) sweepScratch() {
	for {
		if h.scratchLeft.Swap(false) {
			entries, _ := os.ReadDir(h.cfg.InstancesDir)
			for _, entry := range entries {
				h.sweepScratchOf(entry.Name())
			}
		}
		if !wait.Sleep(h.ctx, scratchRetry) {
			return
		}
	}
}

func (h *host) sweepScratchOf(id string) {
	if !isInstanceID(id) || len(newFolder(h.cfg.InstancesDir, id).scratchFiles()) == 0 {
		return
	}
	removed := false
	h.sweepOne(id, func(ctx context.Context, id string) (err error) {
		if !h.opened.has(id) {
			err = h.removeScratch(ctx, id)
			removed = err == nil
		}
		return err
	})
	if !removed {
		h.scratchLeft.Store(true)
	}
}

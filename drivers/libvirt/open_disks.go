package libvirt

import (
	"cmp"
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/disktool"
	"github.com/kilonova-cloud/kilonova/drivers/libvirt/domain"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
	"github.com/kilonova-cloud/kilonova/plugins/socketdir"
)

// openDisks has the calls of OpenDisks that are under way. They give up the instance's lock early, so
// that the driver can tend the guest's volumes. Calls that change the guest end them instead.
type openDisks struct {
	mu      sync.Mutex
	calls   map[string]*openCall // by instance id
	stopped bool
}

type openCall struct {
	cancel context.CancelCauseFunc
	closed chan struct{}
}

func errStopping() error { return driver.Errorf(driver.KindUnavailable, "the driver is stopping") }

// add registers a call, and returns its context. The caller holds the instance's lock, has ended the
// previous call, and calls closed when the disks are closed.
func (o *openDisks) add(ctx context.Context, id string) (_ context.Context, closed func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	c := &openCall{cancel: cancel, closed: make(chan struct{})}
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.stopped {
		cancel(errStopping())
	}
	if o.calls == nil {
		o.calls = map[string]*openCall{}
	}
	o.calls[id] = c
	return ctx, func() {
		o.mu.Lock()
		defer o.mu.Unlock()
		delete(o.calls, id)
		cancel(nil)
		close(c.closed)
	}
}

func (o *openDisks) find(id string) *openCall {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.calls[id]
}

func (o *openDisks) has(id string) bool { return o.find(id) != nil }

// stop ends all calls, also later ones, and waits for the present ones.
func (o *openDisks) stop() {
	o.mu.Lock()
	o.stopped = true
	var ending []*openCall
	for _, c := range o.calls {
		c.cancel(errStopping())
		ending = append(ending, c)
	}
	o.mu.Unlock()
	for _, c := range ending {
		<-c.closed
	}
}

// closeDisks ends the OpenDisks of an instance and waits for it, unless ref is stale.
func (h *host) closeDisks(ctx context.Context, ref driver.InstanceRef) error {
	c := h.opened.find(ref.InstanceID)
	if c == nil || isKind(h.fences.Check(ref), driver.KindConflict) {
		return nil
	}
	c.cancel(conflict("the disks of instance %s were closed for another call", ref.InstanceID))
	select {
	case <-c.closed:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// closeGrace is how long a Stop without a timeout waits for open disks before it cuts the power.
const closeGrace = 2 * time.Second

// cutOffBackup cuts the power of a guest whose disks do not close at once. QEMU cannot end a job while a
// volume hangs, which is likely when the host's lease ends. Stop follows, and reports any failure.
func (h *host) cutOffBackup(ctx context.Context, ref driver.InstanceRef) {
	if !h.opened.has(ref.InstanceID) {
		return
	}
	soon, cancel := context.WithTimeout(ctx, closeGrace)
	defer cancel()
	if h.closeDisks(soon, ref) == nil {
		return
	}
	if repeated, _ := h.fences.Done(ref, "stop"); repeated {
		return
	}
	// Before any call about the guest: libvirt may be waiting in QEMU's monitor for the end of the job.
	killCopier(newFolder(h.cfg.InstancesDir, ref.InstanceID))
	if g, _ := h.find(ctx, ref.InstanceID); g != nil {
		_ = h.powerOff(ctx, g)
	}
}

// OpenDisks implements driver.DiskOpener. qemu-storage-daemon opens the disks of a guest that is off. A running
// guest's QEMU exports them itself (pull.go), or else copies them to scratch files for that daemon.
func (d *Driver) OpenDisks(ctx context.Context, req *driver.OpenDisksRequest,
	use func(context.Context, *driver.OpenedDisks) error) error {
	h, g, unlock, err := d.beginPower(ctx, req.Spec.InstanceRef)
	if err != nil {
		return err
	}
	unlock = sync.OnceFunc(unlock)
	defer unlock()
	defer h.watch.add(g.id) // to disconnect iSCSI and NVMe volumes
	ctx, closed := h.opened.add(ctx, g.id)
	defer closed()
	var useErr error
	o := &opening{verb: "open the disks of", host: h, guest: g, req: req, unlock: unlock}
	err = o.run(ctx, func(ctx context.Context, disks []driver.OpenedDisk) error {
		o.result.Disks = disks
		useErr = use(ctx, &o.result)
		return useErr
	})
	if errors.Is(err, useErr) { // also nil
		return cmp.Or(context.Cause(ctx), err)
	}
	return cmp.Or(context.Cause(ctx), fileError(o.what(), err))
}

// opening is the state of one OpenDisks, or of a Snapshot that needs a scratch file.
type opening struct {
	verb   string // for errors
	host   *host
	guest  *guest
	req    *driver.OpenDisksRequest
	unlock func() // releases the instance's lock; it may be called again
	result driver.OpenedDisks
}

func (o *opening) what() string { return describe(o.verb, o.guest.id) }

func (o *opening) run(ctx context.Context, use func(context.Context, []driver.OpenedDisk) error) error {
	h, g := o.host, o.guest
	p, err := h.settled(ctx, g)
	if err != nil {
		return err
	}
	if err := h.checkNotMigrating(ctx, g); err != nil {
		return err
	}
	if o.req.Write && (p.on() || p.saved || g.meta.Rescue != "") {
		return conflict("the disks of instance %s can be written only while it is stopped and not in rescue", g.id)
	}
	exports := disktool.Exports{Writable: o.req.Write}
	if exports.Socket, err = h.socketOfDisks(g.id); err != nil {
		return err
	}
	if exports.Sources, err = o.sources(ctx); err != nil {
		return err
	}
	firmware, err := h.firmwareOf(ctx, g)
	if err != nil {
		return err
	}
	replacement, err := firmware.decode(o.req.Firmware)
	if err != nil {
		return err
	}
	readFirmware := func() (err error) {
		if !o.req.Write {
			o.result.Firmware, err = firmware.read()
		}
		return err
	}
	o.result.Running = p.on()
	if p.on() && len(exports.Sources) > 0 {
		return o.readRunning(ctx, p, exports, readFirmware, use)
	}
	if err := cmp.Or(o.connectVolumes(ctx, exports.Sources), readFirmware()); err != nil {
		return err
	}
	o.unlock()
	err = h.storage.qemuImg.Serve(ctx, exports, use)
	if err := cmp.Or(context.Cause(ctx), err); err != nil {
		return err
	}
	return firmware.write(ctx, replacement)
}

// readRunning calls use with the disks of a running guest as of one moment, and begun right after that moment.
func (o *opening) readRunning(ctx context.Context, p power, exports disktool.Exports, begun func() error,
	use func(context.Context, []driver.OpenedDisk) error) (err error) {
	h, g := o.host, o.guest
	defer h.releaseScratch(g)
	ctx, stop := o.watchSpace(ctx)
	defer stop()
	defer func() {
		err = cmp.Or(context.Cause(ctx), err)
	}()
	if h.survivesReaders(ctx, g) {
		disks, err := o.beginPull(ctx, p, exports.Sources, begun)
		if err == nil {
			return o.pull(ctx, disks, use)
		}
		if ctx.Err() != nil || isKind(err, driver.KindConflict) { // a freeze would fail again
			return err
		}
		h.log.Warn("QEMU does not export the disks, copying them", "instance_id", g.id, "error", err)
	}
	exports.Sources, err = o.copyToScratch(ctx, p, exports.Sources, begun)
	if err != nil {
		return err
	}
	return h.storage.qemuImg.Serve(ctx, exports, use)
}

// sources finds the disks of the request.
func (o *opening) sources(ctx context.Context) ([]disktool.Source, error) {
	h, g := o.host, o.guest
	spec := o.req.Spec
	roles := map[string]domain.Role{driver.RootDisk: domain.Root}
	for i, role := range ephemeralRoles {
		roles[driver.EphemeralDiskName(i)] = role
	}
	store := h.storageFor(spec) // it brings the key
	var sources []disktool.Source
	for _, name := range o.req.Names {
		s := disktool.Source{Name: name}
		i := slices.IndexFunc(spec.Volumes, func(v driver.Volume) bool { return v.ID == name })
		if role := roles[name]; role != "" {
			s.Disk = store.find(g.id, role)
		} else if i >= 0 && g.volume(name) != nil {
			s.Volume = &spec.Volumes[i]
		}
		var err error
		switch {
		case s.Volume != nil:
		case s.Disk == nil:
			err = driver.Errorf(driver.KindNotFound, "instance %s has no disk %s", g.id, name)
		case g.disk(s.Disk.Path) == nil: // the guest writes elsewhere, as after a snapshot with virsh
			err = conflict("the domain of instance %s does not use its disk %s; merge snapshots that virsh has made",
				g.id, s.Disk.Path)
		case name == driver.RootDisk:
			s.Disk, err = h.rootDisk(ctx, g.id, g, nil)
		}
		if err != nil {
			return nil, err
		}
		sources = append(sources, s)
	}
	return sources, nil
}

// connectVolumes connects the volumes that have a domain.UnitPath, and replaces them by their devices.
func (o *opening) connectVolumes(ctx context.Context, sources []disktool.Source) error {
	h, id := o.host, o.guest.id
	for i, s := range sources {
		if s.Volume == nil || domain.UnitPath(id, s.Volume) == "" {
			continue
		}
		h.keys.setUnits(id, s.Volume.ID, []driver.Volume{*s.Volume})
		sources[i].Volume = withUnit(id, s.Volume)
		if err := h.connectUnit(ctx, sources[i].Volume.Block.Path); err != nil {
			return err
		}
	}
	return nil
}

// withUnit returns a volume that has a domain.UnitPath as its block device, and any other volume as it is.
func withUnit(id string, v *driver.Volume) *driver.Volume {
	path := domain.UnitPath(id, v)
	if path == "" {
		return v
	}
	device := *v
	device.ISCSI, device.NVMe = nil, nil
	device.Block = &driver.BlockVolume{Path: path}
	return &device
}

// socketsOfDisks returns the directory with the sockets of open disks.
func (h *host) socketsOfDisks() string { return filepath.Join(h.cfg.StateDir, "disks") }

func (h *host) socketOfDisks(id string) (string, error) {
	if err := os.MkdirAll(h.socketsOfDisks(), 0o700); err != nil {
		return "", err
	}
	dir, err := socketdir.Link(h.socketsOfDisks(), len("/"+id))
	return filepath.Join(dir, id), err
}

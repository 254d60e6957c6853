package libvirt

import (
	"cmp"
	"context"
	"time"

	golibvirt "github.com/digitalocean/go-libvirt"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/container"
	"github.com/kilonova-cloud/kilonova/drivers/libvirt/domain"
	"github.com/kilonova-cloud/kilonova/plugins/atomicfile"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// stopPoll is how often a guest that was asked to shut down is looked at.
const stopPoll = 200 * time.Millisecond

// startPoll is how often a guest that somebody else is starting is looked at.
const startPoll = 50 * time.Millisecond

// beginPower is begin for the calls that act on a guest that exists: it checks the generation and
// finds the guest. Errors: ErrNotFound, ErrConflict for a stale generation, ErrUnavailable,
// ErrTimeout.
func (d *Driver) beginPower(ctx context.Context, ref driver.InstanceRef) (*host, *guest, func(), error) {
	h, unlock, err := d.begin(ctx, ref)
	if err != nil {
		return nil, nil, nil, err
	}
	err = h.fences.Check(ref)
	var g *guest
	if err == nil {
		g, err = h.mustFind(ctx, ref.InstanceID)
	}
	if err == nil {
		err = h.fences.Admit(ref, g.meta.Generation)
	}
	if err != nil {
		unlock()
		return nil, nil, nil, err
	}
	return h, g, unlock, nil
}

// act makes a call that changes a guest's power: it finds the guest and its state and has f do it,
// unless the call is a repetition of the last one that was completed.
func (d *Driver) act(ctx context.Context, ref driver.InstanceRef, method string,
	f func(*host, *guest, power) error) error {
	h, g, unlock, err := d.beginPower(ctx, ref)
	if err != nil {
		return err
	}
	defer unlock()
	if done, err := h.fences.Done(ref, method); done || err != nil {
		return err
	}
	p, err := h.settled(ctx, g)
	if err != nil {
		return err
	}
	h.log.Debug("power call", "method", method, "instance_id", g.id, "state", p.driverState())
	if err := f(h, g, p); err != nil {
		return err
	}
	if err := h.fences.Note(ref, method); err != nil { // as on a full disk; the call has worked all the same
		h.log.Warn("completed call not recorded", "method", method, "instance_id", g.id, "error", err)
	}
	return nil
}

// Start powers the guest on; one whose memory is saved goes on where it was. A running guest is
// success, a paused one ErrConflict.
func (d *Driver) Start(ctx context.Context, ref *driver.InstanceRef) error {
	return d.act(ctx, *ref, "start", func(h *host, g *guest, p power) error {
		if p.state == golibvirt.DomainPaused {
			return conflict("instance %s is paused; unpause it", g.id)
		}
		return h.powerOn(ctx, g)
	})
}

// checkStartable fails if the host starts no guests. A call that is meant to start one again must not end it then.
func (h *host) checkStartable(ctx context.Context) error {
	_, _, err := h.platform(ctx)
	return err
}

// powerOn starts the hypervisor process, unless it runs.
func (h *host) powerOn(ctx context.Context, g *guest) error {
	p, err := h.settled(ctx, g)
	if err != nil {
		return err
	}
	if p.on() {
		// It was started by a call that went on after its caller had left.
		return fileError(describe("start", g.id), g.folder.noteStart())
	}
	if err := g.folder.checkEntries(); err != nil {
		return fileError(describe("start", g.id), err)
	}
	if h.cfg.containers() {
		return h.startContainer(ctx, g)
	}
	if err := h.admitDisks(ctx, g); err != nil {
		return err
	}
	if err := h.checkAfterCrash(ctx, g, p); err != nil {
		return err
	}
	if err := h.createMediated(ctx, g); err != nil {
		return err
	}
	if err := h.defineSecrets(ctx, g.id); err != nil {
		return err
	}
	if err := h.releaseUnits(ctx, g.id); err != nil {
		return err
	}
	if err := h.admitVolumes(ctx, g.volumes...); err != nil {
		return err
	}
	// What an earlier run left behind would be a wrong time of start, or keep QEMU from listening.
	if err := removeFiles(g.folder.started(), g.folder.vncSocket(), g.folder.file(domain.SerialSocket),
		g.folder.file(domain.SPICESocket), g.folder.incoming(), g.folder.held(), g.folder.woken(),
		g.folder.pivoting(), g.folder.borrowing()); err != nil {
		return fileError(describe("start", g.id), err)
	}
	err = do(ctx, h.slow, describe("start", g.id), func(s *session) error {
		_, err := s.DomainCreateWithFlags(g.domain, 0)
		return err
	})
	if err != nil {
		// Another process may have been faster, or the answer was lost; then it runs, as it should.
		if p, stateErr := h.settled(ctx, g); stateErr != nil || !p.on() {
			return err
		}
	}
	if len(g.volumes) > 0 {
		defer h.protectVolumes(ctx, g.id)
	}
	return fileError(describe("start", g.id), g.folder.noteStart())
}

// settled is power that waits while a start is under way: a caller that left does not stop it, and
// libvirt shows the guest as paused until its end.
func (h *host) settled(ctx context.Context, g *guest) (power, error) {
	for {
		p, err := h.power(ctx, g)
		if err != nil || !p.starting() {
			return p, err
		}
		select {
		case <-time.After(startPoll):
		case <-ctx.Done():
			return p, ctx.Err()
		}
	}
}

// Stop asks the guest to shut down and cuts its power when req.Timeout has passed; with 0 at once.
// A stopped guest is success; what was saved of a suspended one's memory is thrown away, as it
// would be when the power is cut.
func (d *Driver) Stop(ctx context.Context, req *driver.StopRequest) error {
	if h, err := d.configured(); err == nil && req.Timeout == 0 {
		h.pathLocks.release(req.InstanceID)
		h.cutOffBackup(ctx, req.InstanceRef)
	}
	return d.act(ctx, req.InstanceRef, "stop", func(h *host, g *guest, p power) error {
		return h.turnOff(ctx, g, p, req.Timeout)
	})
}

// turnOff turns a guest off, by itself within the timeout or else by cutting its power.
func (h *host) turnOff(ctx context.Context, g *guest, p power, timeout time.Duration) error {
	if !p.on() {
		return h.forgetMemory(ctx, g, p)
	}
	if down, err := h.shutDown(ctx, g, timeout); down || err != nil {
		return err
	}
	return h.powerOff(ctx, g)
}

// forgetMemory removes a saved memory image.
func (h *host) forgetMemory(ctx context.Context, g *guest, p power) error {
	if !p.saved {
		return nil
	}
	return do(ctx, h.link, describe("forget the saved memory of", g.id), func(s *session) error {
		return s.DomainManagedSaveRemove(g.domain, 0)
	})
}

// shutDown presses the guest's power button, again and again since a guest that boots does not see
// it, until the guest is off (true) or the time is up (false). That libvirtd cannot be reached
// meanwhile ends nothing: the guest may well be shutting down. A guest that does not execute, being
// paused, is not waited for.
func (h *host) shutDown(ctx context.Context, g *guest, timeout time.Duration) (bool, error) {
	if timeout <= 0 {
		return false, nil
	}
	end := time.NewTimer(timeout)
	defer end.Stop()
	poll := time.NewTicker(stopPoll)
	defer poll.Stop()
	var pressed time.Time
	for {
		p, err := h.power(ctx, g)
		switch {
		case isKind(err, driver.KindUnavailable), isKind(err, driver.KindTimeout):
		case err != nil:
			return false, err
		case !p.on():
			return true, nil
		case p.state == golibvirt.DomainPaused || p.state == golibvirt.DomainCrashed ||
			p.state == golibvirt.DomainPmsuspended:
			return false, nil
		case time.Since(pressed) >= time.Duration(h.cfg.ShutdownRetry):
			again := !pressed.IsZero()
			pressed = time.Now()
			if err := h.pressPowerButton(ctx, g, again); err != nil && ctx.Err() == nil {
				h.log.Debug("the power button had no effect", "instance_id", g.id, "error", err)
			}
		}
		select {
		case <-poll.C:
		case <-end.C:
			return false, nil
		case <-ctx.Done():
			return false, ctx.Err()
		}
	}
}

func (h *host) pressPowerButton(ctx context.Context, g *guest, again bool) error {
	return do(ctx, h.link, describe("press the power button of", g.id), func(s *session) error {
		if !h.cfg.containers() {
			return s.DomainShutdownFlags(g.domain, golibvirt.DomainShutdownAcpiPowerBtn)
		}
		// systemd only restarts itself at SIGTERM, and libvirt's request through initctl has no effect on it.
		if container.RunsSystemd(int(g.domain.ID)) {
			return s.DomainSendProcessSignal(g.domain, 1, container.SystemdPowerOff, 0)
		}
		// libvirt reports success also for a container without initctl.
		err := s.DomainShutdownFlags(g.domain, golibvirt.DomainShutdownInitctl)
		if again {
			return s.DomainShutdownFlags(g.domain, golibvirt.DomainShutdownSignal)
		}
		return err
	})
}

// Reboot stops the guest, softly or hard, and starts it; one that is off is started. libvirt's own
// reboot is not used: nothing says when it is done, and a driver that died half-way could not tell
// whether it was.
func (d *Driver) Reboot(ctx context.Context, req *driver.RebootRequest) error {
	if req.Type != driver.RebootSoft && req.Type != driver.RebootHard {
		return invalid("reboot type %q is not known; it may be %s or %s", req.Type, driver.RebootSoft,
			driver.RebootHard)
	}
	return d.act(ctx, req.InstanceRef, "reboot", func(h *host, g *guest, p power) error {
		var timeout time.Duration
		if req.Type == driver.RebootSoft {
			timeout = cmp.Or(max(0, req.Timeout), time.Duration(h.cfg.SoftRebootTimeout))
		}
		if err := h.checkStartable(ctx); err != nil {
			return err
		}
		if err := h.turnOff(ctx, g, p, timeout); err != nil {
			return err
		}
		g, err := h.mustFind(ctx, g.id) // Redefine may have changed the disks of the next start
		if err != nil {
			return err
		}
		return h.powerOn(ctx, g)
	})
}

// Pause stops the guest's processors; its memory stays. A paused guest is success, one that is off
// ErrConflict.
func (d *Driver) Pause(ctx context.Context, ref *driver.InstanceRef) error {
	return d.act(ctx, *ref, "pause", func(h *host, g *guest, p power) error {
		if err := removeFiles(g.folder.borrowing()); err != nil {
			return fileError(describe("pause", g.id), err)
		}
		switch {
		case p.ioError(): // libvirt keeps the reason, and the driver would resume the guest
			return fileError(describe("pause", g.id), atomicfile.Write(g.folder.held(), nil, 0o600))
		case p.state == golibvirt.DomainPaused:
			return nil
		case !p.on():
			return notRunning(g, p)
		}
		return do(ctx, h.link, describe("pause", g.id), func(s *session) error { return s.DomainSuspend(g.domain) })
	})
}

// Unpause lets a paused guest go on. A running guest is success, one that is off ErrConflict.
func (d *Driver) Unpause(ctx context.Context, ref *driver.InstanceRef) error {
	return d.act(ctx, *ref, "unpause", func(h *host, g *guest, p power) error {
		if err := removeFiles(g.folder.held(), g.folder.woken(), g.folder.pivoting(),
			g.folder.borrowing()); err != nil {
			return fileError(describe("unpause", g.id), err)
		}
		switch {
		case !p.on():
			return notRunning(g, p)
		case p.state != golibvirt.DomainPaused:
			return nil
		}
		defer h.setClock(g.id)
		defer h.protectVolumes(ctx, g.id)
		return do(ctx, h.link, describe("unpause", g.id), func(s *session) error { return s.DomainResume(g.domain) })
	})
}

// Suspend writes the guest's memory to disk and ends its process. A suspended guest is success, one
// that is off without saved memory or has encrypted disks ErrConflict.
func (d *Driver) Suspend(ctx context.Context, ref *driver.InstanceRef) error {
	return d.act(ctx, *ref, "suspend", func(h *host, g *guest, p power) error {
		switch {
		case p.saved:
			return nil
		case !p.on():
			return notRunning(g, p)
		case g.encrypted():
			return conflict("the disks of instance %s are encrypted, and its saved memory would not be", g.id)
		}
		if err := h.checkStartable(ctx); err != nil {
			return err
		}
		return do(ctx, h.slow, describe("suspend", g.id), func(s *session) error {
			return s.DomainManagedSave(g.domain, uint32(golibvirt.DomainSaveRunning))
		})
	})
}

// Resume brings a suspended guest back. A running guest is success, one that is off without saved
// memory ErrConflict.
func (d *Driver) Resume(ctx context.Context, ref *driver.InstanceRef) error {
	return d.act(ctx, *ref, "resume", func(h *host, g *guest, p power) error {
		switch {
		case p.on():
			return nil
		case !p.saved:
			return conflict("instance %s has no saved memory; start it instead", g.id)
		}
		defer h.setClock(g.id)
		return h.powerOn(ctx, g)
	})
}

// TriggerCrashDump injects a non-maskable interrupt, on which a guest's kernel that is set up for
// it dumps its memory.
func (d *Driver) TriggerCrashDump(ctx context.Context, ref *driver.InstanceRef) error {
	return d.act(ctx, *ref, "crash", func(h *host, g *guest, p power) error {
		if !p.on() {
			return notRunning(g, p)
		}
		return do(ctx, h.link, describe("send an NMI to", g.id), func(s *session) error {
			return s.DomainInjectNmi(g.domain, 0)
		})
	})
}

func notRunning(g *guest, p power) error {
	reason := p.text()
	if reason == "" {
		reason = "powered off"
	}
	return conflict("instance %s is not running (%s); start it first", g.id, reason)
}

// SetLease has guests stopped when the host's lease ends.
func (d *Driver) SetLease(_ context.Context, req *driver.LeaseRequest) error {
	return d.lease.Set(req, d)
}

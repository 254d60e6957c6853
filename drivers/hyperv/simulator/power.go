package simulator

import (
	"slices"
	"time"
)

// Values of EnabledState and RequestedState.
const (
	running  = 2
	off      = 3
	stopping = 4
	saved    = 6
	paused   = 9
	starting = 10
	reset    = 11
	saving   = 32773
	pausing  = 32776
	resuming = 32777
)

// transitions has, by state and accepted request, the state while the job runs.
var transitions = map[uint64]map[uint64]uint64{
	off:      {running: starting},
	running:  {off: stopping, saved: saving, paused: pausing, reset: running},
	paused:   {running: resuming, off: stopping, saved: saving, reset: paused},
	saved:    {running: starting, off: saved},
	starting: {off: stopping},
}

// active reports whether the VM has a worker process, which holds its memory and files.
func (v *vm) active() bool { return v.state != off && v.state != saved }

func (h *Host) setState(v *vm, state uint64) {
	if state != v.state {
		if !v.active() {
			v.started = time.Now()
		}
		// The time has microseconds, and differs after each change even if the clock stands still.
		if v.changed = v.changed.Add(time.Microsecond); time.Now().After(v.changed) {
			v.changed = time.Now()
		}
	}
	if v.state = state; !v.active() {
		v.hangUp()
		v.storageLost, v.shuttingDown = false, false
	}
	if state == off {
		v.halt()
	}
	h.publish(v)
}

func (h *Host) requestState(c *call) error {
	v, want := c.vm, c.number("RequestedState")
	if v == nil {
		return violation{refuse(codeNotSupported, "the host is not a VM")}
	}
	if !slices.Contains([]uint64{running, off, saved, paused, reset}, want) {
		return invalid("unknown state %d", want)
	}
	from := v.state
	via, accepted := transitions[from][want]
	if !accepted || from == paused && want == reset && !guessResetPaused || from == starting && !guessStopStarting {
		return refuse(codeInvalidState, "state %d cannot follow %d", want, from)
	}
	if from == starting {
		h.abort(v.job, jobTerminated, "the VM was turned off")
		from = v.state
	}
	if err := h.idle(v); err != nil {
		return err
	}
	h.setState(v, via)
	v.system.set(props{"RequestedState": want})
	return h.run(c, &job{vm: v, undo: func() { h.setState(v, from) }, work: func() error {
		switch {
		case via == starting:
			return h.powerOn(v)
		case want == reset:
			h.setState(v, running)
			h.boot(v)
		default:
			h.setState(v, want)
		}
		return nil
	}})
}

// powerOn starts or restores a VM if the host has all that it needs.
func (h *Host) powerOn(v *vm) error {
	open, err := h.acquire(v)
	if err != nil {
		return err
	}
	v.open = open
	h.setState(v, running)
	if !v.booted {
		h.boot(v)
	}
	return nil
}

// acquire checks that a VM can run, and returns the files that it would hold.
func (h *Host) acquire(v *vm) ([]openFile, error) {
	if v.config.quantity(memory) > h.freeMiB(v) {
		return nil, failure(outOfMemory, "not enough memory in the system to start the virtual machine")
	}
	if v.config.quantity(processor) > h.config.VCPUs {
		return nil, failure(unspecified, "the virtual machine has more processors than the host")
	}
	for _, drive := range v.config.all(physicalDrive) {
		disk, err := h.physicalDisk(v, drive)
		if err != nil {
			return nil, err
		}
		if disk.text("lun") != drive.text("lun") {
			return nil, violation{failure(unspecified, "%s has the number of another disk", drive.id())}
		}
	}
	return h.openFiles(v, v.config, v.attached)
}

// freeMiB returns the memory that is not used by VMs other than except.
func (h *Host) freeMiB(except *vm) int {
	free := int(h.config.MemoryMiB)
	for _, v := range h.vms {
		if v != except && v.active() && v.state != starting {
			free -= v.config.quantity(memory)
		}
	}
	return free
}

// kill ends a VM's worker process, and with it the VM's job.
func (h *Host) kill(v *vm) {
	h.abort(v.job, jobException, "the virtual machine has stopped")
	h.setState(v, off)
}

func (h *Host) injectNMI(c *call) error {
	if c.vm == nil || c.vm.state != running {
		return refuse(codeInvalidState, "the VM is not running")
	}
	return h.run(c, &job{quick: true, work: func() error { c.vm.print("NMI received\r\n"); return nil }})
}

// each calls f, with the lock held, for the running VMs of a name.
func (h *Host) each(elementName string, f func(*vm)) {
	h.locked(func() {
		for _, v := range h.vms {
			if v.system.name() == elementName && v.state == running {
				f(v)
			}
		}
	})
}

// PowerOffInside lets the guest of a running VM turn it off.
func (h *Host) PowerOffInside(elementName string) { h.each(elementName, h.kill) }

// RebootInside lets the guest of a running VM reboot, which changes no state.
func (h *Host) RebootInside(elementName string) { h.each(elementName, h.boot) }

// LoseStorage pauses a running VM with a critical status, which lasts until it is turned off.
func (h *Host) LoseStorage(elementName string) {
	h.each(elementName, func(v *vm) {
		h.abort(v.job, jobException, "the storage is not available")
		v.storageLost = true
		h.setState(v, paused)
	})
}

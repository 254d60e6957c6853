package simulator

import (
	"context"
	"fmt"
	"io/fs"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/drivers/hyperv/wmi"
)

// GuestMode is the behavior of a guest.
type GuestMode string

// The modes of guests. A VM without any disk has no guest, and never becomes ready.
const (
	Normal                GuestMode = ""
	Deaf                  GuestMode = "deaf"                    // accepts a request to shut down, and keeps running
	Reboots               GuestMode = "reboots"                 // reboots when it is asked to shut down
	PowersOff             GuestMode = "powers-off"              // turns the VM off when it has booted
	Locked                GuestMode = "locked"                  // shuts down only with Force
	NoIntegrationServices GuestMode = "no-integration-services" // has no Msvm_ShutdownComponent
)

const (
	bootText = "Booting the simulated guest\r\nStarting services\r\n"
	prompt   = "\r\nguest login: "
	// pipeTimeout is the time for which Dial waits for the pipe's other client to leave.
	pipeTimeout = time.Second
)

type guest struct {
	epoch        int // grows when the guest halts, which cancels its timers
	booted       bool
	shuttingDown bool
	console      *console // nil while no client is connected
}

// console is the guest's end of the pipe of COM1.
type console struct {
	conn   net.Conn
	output chan []byte
	done   chan struct{} // closed when conn is
}

// SetGuest sets the behavior of the guests of all present and future VMs of a name.
func (h *Host) SetGuest(elementName string, mode GuestMode) {
	h.locked(func() { h.guests[elementName] = mode })
	h.each(elementName, h.publish)
}

func (h *Host) modeOf(v *vm) GuestMode { return h.guests[v.config[0].name()] }

func (g *guest) halt() { g.epoch, g.booted, g.shuttingDown = g.epoch+1, false, false }

// inGuest calls f after the guest has run for BootDelay, unless it halts first.
func (h *Host) inGuest(v *vm, f func()) {
	epoch := v.epoch
	h.after(h.config.BootDelay, func() {
		switch {
		case v.epoch != epoch || !v.active():
		case v.state != running:
			h.inGuest(v, f)
		default:
			f()
		}
	})
}

func (h *Host) boot(v *vm) {
	v.halt()
	v.started = time.Now()
	if v.config.all(hardDisk, dvd, physicalDrive) == nil {
		return
	}
	h.inGuest(v, func() {
		v.booted = true
		v.print(bootText + prompt)
		if h.modeOf(v) == PowersOff {
			h.kill(v)
		}
	})
}

func (h *Host) initiateShutdown(c *call) error {
	switch v, mode := c.vm, h.modeOf(c.vm); {
	case !v.booted:
		return refuse(codeNotReady, "the guest is not ready")
	case mode == Locked && !c.flag("Force"):
		return refuse(codeLocked, "the guest is locked")
	case v.shuttingDown:
		return refuse(codeShuttingDown, "the guest is shutting down")
	case mode == Reboots:
		h.boot(v)
	case mode != Deaf:
		v.shuttingDown = true
		v.print("Powering off\r\n")
		h.inGuest(v, func() { h.kill(v) })
	}
	return nil
}

// print writes to COM1. The text is lost if no client reads it.
func (g *guest) print(text string) {
	if g.console != nil {
		select {
		case g.console.output <- []byte(text):
		default:
		}
	}
}

func (g *guest) hangUp() {
	if g.console != nil {
		_ = g.console.conn.Close()
		g.console = nil
	}
}

// Dial implements wmi.Machine. The pipe of a VM's COM1 exists while the VM runs or is paused, and has
// one client at a time.
func (h *Host) Dial(ctx context.Context, pipe string) (net.Conn, error) {
	for timeout := time.After(pipeTimeout); ctx.Err() == nil; {
		conn, other, err := h.connect(pipe)
		if other == nil {
			return conn, err
		}
		select {
		case <-other.done:
		case <-ctx.Done():
		case <-timeout:
			return nil, fmt.Errorf("open %s: %w", pipe, wmi.ErrInUse)
		}
	}
	return nil, ctx.Err()
}

// connect returns a connection to a pipe, or the console that occupies it.
func (h *Host) connect(pipe string) (net.Conn, *console, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	v := search(h.vms, func(v *vm) bool {
		return v.active() && v.state != starting &&
			strings.EqualFold(v.config.all(serialPort)[0].first("Connection"), pipe)
	})
	if v == nil || pipe == "" || h.ctx.Err() != nil {
		return nil, nil, fmt.Errorf("open %s: %w", pipe, fs.ErrNotExist)
	}
	if v.console != nil {
		return nil, v.console, nil
	}
	client, server := net.Pipe()
	c := &console{server, make(chan []byte, 4096), make(chan struct{})}
	if v.console = c; v.booted && guessRepeatPrompt {
		v.print(prompt)
	}
	h.wg.Go(c.write)
	h.wg.Go(func() {
		c.echo()
		h.locked(func() {
			if v.console == c {
				v.hangUp()
			}
		})
		close(c.done)
	})
	return client, nil, nil
}

func (c *console) write() {
	for {
		select {
		case data := <-c.output:
			_, _ = c.conn.Write(data) // echo notices a closed connection
		case <-c.done:
			return
		}
	}
}

func (c *console) echo() {
	for buffer := make([]byte, 4096); ; {
		n, err := c.conn.Read(buffer)
		if err != nil {
			return
		}
		c.output <- slices.Clone(buffer[:n])
	}
}

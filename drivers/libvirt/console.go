package libvirt

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"syscall"

	"libvirt.org/go/libvirtxml"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/domain"
	"github.com/kilonova-cloud/kilonova/plugins/consolelog"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// ConsoleOutput returns the end of the guest's console log. It needs no libvirtd: while that cannot
// be reached, whoever has a folder here is taken to be here.
func (d *Driver) ConsoleOutput(ctx context.Context, req *driver.ConsoleOutputRequest) ([]byte, error) {
	h, err := d.configured()
	if err != nil {
		return nil, err
	}
	f := newFolder(h.cfg.InstancesDir, req.InstanceID)
	_, err = h.mustFind(ctx, req.InstanceID)
	if isKind(err, driver.KindUnavailable) || isKind(err, driver.KindTimeout) {
		if _, statErr := os.Stat(f.path()); errors.Is(statErr, fs.ErrNotExist) {
			return nil, err
		}
		err = nil
	}
	if err != nil {
		return nil, err
	}
	text, err := consolelog.Tail(f.consoleLog(), req.Lines)
	text = firmwareControls.ReplaceAll(text, nil)
	return text, fileError(describe("read the console log of", req.InstanceID), err)
}

// firmwareControls matches what the BIOS sends to reset and clear a terminal. It would do so to the
// terminal of whoever reads the log.
var firmwareControls = regexp.MustCompile(`\x1b(c|\[\?7[hl]|\[2J)`)

// ConsoleEndpoint returns where the guest's VNC server, SPICE server or first serial port listens.
// Errors: ErrNotSupported for a console that the guest does not have, ErrConflict for a guest that
// does not run, ErrNotFound.
func (d *Driver) ConsoleEndpoint(ctx context.Context,
	req *driver.ConsoleEndpointRequest) (*driver.ConsoleEndpoint, error) {
	h, err := d.configured()
	if err != nil {
		return nil, err
	}
	g, err := h.mustFind(ctx, req.InstanceID)
	if err != nil {
		return nil, err
	}
	find := endpointFinders[req.Kind]
	if find == nil {
		return nil, driver.Errorf(driver.KindNotSupported,
			"the libvirt driver has no %s console; it has vnc, spice and serial", req.Kind)
	}
	p, err := h.power(ctx, g)
	if err != nil {
		return nil, err
	}
	if !p.on() {
		return nil, notRunning(g, p)
	}
	if h.cfg.containers() && req.Kind == driver.ConsoleSerial {
		return &driver.ConsoleEndpoint{Socket: filepath.Join(g.folder.sockets(), domain.SerialSocket)}, nil
	}
	live, err := h.liveXML(ctx, g)
	if err != nil {
		return nil, err
	}
	if e := find(live.Devices); e != nil {
		return privateEndpoint(g, e)
	}
	return nil, driver.Errorf(driver.KindNotSupported,
		"instance %s has no %s console: its image or the driver's settings ask for none", g.id, req.Kind)
}

// privateEndpoint replaces a socket in the folder by its private name. Otherwise QEMU could have an agent that is root
// connect a user to any socket of the host.
func privateEndpoint(g *guest, e *driver.ConsoleEndpoint) (*driver.ConsoleEndpoint, error) {
	name := filepath.Base(e.Socket)
	if os.Geteuid() != 0 || !slices.Contains(domain.Sockets(), name) {
		return e, nil
	}
	private := g.folder.privateSocket(name)
	err := takeSocket(e.Socket, private)
	if errors.Is(err, syscall.EXDEV) { // the operator has given the folder a mount or a quota of its own
		private, err = e.Socket, g.folder.checkEntries()
	}
	if err != nil {
		return nil, fileError(describe("open the console of", g.id), err)
	}
	return &driver.ConsoleEndpoint{Socket: private}, nil
}

// endpointFinders return nil if the devices do not include the console.
var endpointFinders = map[driver.ConsoleKind]func(*libvirtxml.DomainDeviceList) *driver.ConsoleEndpoint{
	driver.ConsoleVNC: vncEndpoint, driver.ConsoleSPICE: spiceEndpoint, driver.ConsoleSerial: serialEndpoint,
}

func vncEndpoint(devices *libvirtxml.DomainDeviceList) *driver.ConsoleEndpoint {
	for _, graphics := range devices.Graphics {
		if vnc := graphics.VNC; vnc != nil {
			return listenerEndpoint(vnc.Listeners, vnc.Port, 0)
		}
	}
	return nil
}

func spiceEndpoint(devices *libvirtxml.DomainDeviceList) *driver.ConsoleEndpoint {
	for _, graphics := range devices.Graphics {
		if spice := graphics.Spice; spice != nil {
			return listenerEndpoint(spice.Listeners, spice.Port, spice.TLSPort)
		}
	}
	return nil
}

// listenerEndpoint returns the first socket or address. libvirt writes -1 for an unused port.
func listenerEndpoint(listeners []libvirtxml.DomainGraphicListener, port, tlsPort int) *driver.ConsoleEndpoint {
	for _, listener := range listeners {
		switch {
		case listener.Socket != nil:
			return &driver.ConsoleEndpoint{Socket: listener.Socket.Socket}
		case listener.Address != nil:
			return &driver.ConsoleEndpoint{Host: listener.Address.Address, Port: max(port, 0), TLSPort: max(tlsPort, 0)}
		}
	}
	return nil
}

func serialEndpoint(devices *libvirtxml.DomainDeviceList) *driver.ConsoleEndpoint {
	for _, serial := range devices.Serials {
		if source := serial.Source; source != nil && source.UNIX != nil && source.UNIX.Mode == "bind" {
			return &driver.ConsoleEndpoint{Socket: source.UNIX.Path}
		}
	}
	return nil
}

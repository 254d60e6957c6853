//go:build linux

package libvirt

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testovs"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

func TestVhostUser(t *testing.T) {
	b := realBed(t)
	t.Parallel()
	ovs := testovs.Start(t, filepath.Join("..", ".."))
	port := func(id, mac string) driver.Interface {
		socket := filepath.Join(string(ovs), id)
		ovs.Control(t, "add-port", "br-int", id, "--", "set", "Interface", id, "type=dpdkvhostuserclient",
			"options:vhost-server-path="+socket)
		return driver.Interface{ID: id, MAC: mac, VhostUser: &driver.VhostUserInterface{Socket: socket, Server: true}}
	}
	first, second := port("first", "fa:16:3e:00:00:01"), port("second", "fa:16:3e:00:00:02")
	h, plain, spec := b.host(t, nil), b.blankSpec(t), b.spec(t, "vhost")
	h.create(plain)
	_, err := h.AttachInterface(t.Context(),
		&driver.InterfaceRequest{InstanceRef: plain.InstanceRef, Interface: second})
	require.ErrorContains(t, err, "needs shared memory")

	// Without KVM, QEMU 7.2 crashes when a guest turns on MSI-X for such an interface.
	spec.ImageProperties = map[string]string{"os_command_line": "root=LABEL=kilonova-root console=ttyS0 quiet pci=nomsi"}
	spec.Kernel = &driver.Image{Path: filepath.Join(guestDir, "kernel")}
	spec.Ramdisk = &driver.Image{Path: filepath.Join(guestDir, "ramdisk")}
	spec.Interfaces = []driver.Interface{first}
	h.create(spec)
	l := logIn(t, h.Driver, spec.InstanceID)
	defer l.close()
	l.require("ip address add 192.0.2.2/24 dev eth0 && ip link set eth0 up")
	l.await("ping -c 1 -W 1 192.0.2.1")

	request := &driver.InterfaceRequest{InstanceRef: next(spec).InstanceRef, Interface: second}
	_, err = h.AttachInterface(t.Context(), request)
	must(t, err)
	l.await("ip link set eth1 up")
	l.require("ip link set eth0 down && ip address add 192.0.2.3/24 dev eth1")
	l.await("ping -c 1 -W 1 -I eth1 192.0.2.1")
	must(t, h.DetachInterface(t.Context(), request))
	l.require("! ip link show eth1")
}

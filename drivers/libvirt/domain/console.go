package domain

import (
	"cmp"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strings"

	"libvirt.org/go/libvirtxml"
)

const maxSerialPorts = 4 // of a PC

// videoModels maps each value of hw_video_model to QEMU's device.
var videoModels = map[string]string{
	"vga": "VGA", "virtio": "virtio-gpu-pci", "cirrus": "cirrus-vga", "qxl": "qxl-vga", "bochs": "bochs-display",
	"vmvga": "vmware-svga", "none": "",
}

// Sockets returns the names of all sockets that a domain can have in Plan.SocketDir.
func Sockets() []string {
	names := []string{VNCSocket, SPICESocket}
	for port := range uint(maxSerialPorts) {
		names = append(names, serialSocket(port))
	}
	return names
}

func serialSocket(port uint) string {
	if port == 0 {
		return SerialSocket
	}
	return fmt.Sprintf("ttyS%d.sock", port)
}

// addSerialPorts adds the serial ports and the channel of the guest agent. The log of the first port
// is appended to, so that the output of earlier runs stays readable.
func (b *builder) addSerialPorts() {
	flavor, image := b.flavor("hw:serial_port_count"), b.image("hw_serial_port_count")
	count := flavor.number(0, maxSerialPorts)
	count = cmp.Or(image.number(0, cmp.Or(count, maxSerialPorts)), count, 1)
	for port := range uint(count) {
		socket := &libvirtxml.DomainChardevSourceUNIX{Mode: "bind",
			Path: filepath.Join(b.SocketDir, serialSocket(port))}
		serial := libvirtxml.DomainSerial{
			Source: &libvirtxml.DomainChardevSource{UNIX: socket},
			Target: &libvirtxml.DomainSerialTarget{Port: &port},
		}
		if port == 0 {
			serial.Log = &libvirtxml.DomainChardevLog{File: filepath.Join(b.Dir, ConsoleLog), Append: "on"}
		}
		b.devices.Serials = append(b.devices.Serials, serial)
	}
	b.devices.Channels = append(b.devices.Channels, libvirtxml.DomainChannel{
		Source: &libvirtxml.DomainChardevSource{UNIX: &libvirtxml.DomainChardevSourceUNIX{}},
		Target: &libvirtxml.DomainChannelTarget{VirtIO: &libvirtxml.DomainChannelTargetVirtIO{Name: AgentChannel}},
	})
}

// addScreen gives the guest a display, ways to see it, and input devices.
func (b *builder) addScreen() {
	video := libvirtxml.DomainVideoModel{Type: cmp.Or(b.image("hw_video_model").model(b.Host, videoModels),
		b.byArch("vga", "virtio"))}
	video.VRam = b.videoMemoryKiB(video.Type)
	if video.Type != "none" {
		video.Heads = 1
		b.addVNC()
		b.addSPICE()
	}
	b.devices.Videos = []libvirtxml.DomainVideo{{Model: video}}
	b.addInputs()
}

func (b *builder) videoMemoryKiB(model string) uint {
	v, limit := b.image("hw_video_ram"), b.flavor("hw_video:ram_max_mb").number(0, 1<<20)
	size := v.number(0, 512)
	switch {
	case size == 0:
	case size > limit:
		v.refuse("the flavor allows %d MiB in hw_video:ram_max_mb", limit)
	case !slices.Contains([]string{"vga", "qxl", "bochs", "vmvga"}, model):
		v.refuse("the memory of video model %s cannot be set", model)
	}
	return uint(size) * 1024
}

func (b *builder) socketListener(name string) []libvirtxml.DomainGraphicListener {
	return []libvirtxml.DomainGraphicListener{{
		Socket: &libvirtxml.DomainGraphicListenerSocket{Socket: filepath.Join(b.SocketDir, name)},
	}}
}

func (b *builder) addVNC() {
	if b.Settings.VNC == "none" {
		return
	}
	vnc := &libvirtxml.DomainGraphicVNC{Listeners: b.socketListener(VNCSocket)}
	if net.ParseIP(b.Settings.VNC) != nil {
		vnc.Port, vnc.AutoPort = -1, "yes"
		vnc.Listeners = []libvirtxml.DomainGraphicListener{{
			Address: &libvirtxml.DomainGraphicListenerAddress{Address: b.Settings.VNC},
		}}
	}
	b.devices.Graphics = append(b.devices.Graphics, libvirtxml.DomainGraphic{VNC: vnc})
}

func (b *builder) addSPICE() {
	if !b.Settings.SPICE {
		return
	}
	if !b.Host.SPICE {
		b.fail("the setting spice is true, and QEMU on this host has no SPICE")
	}
	b.devices.Graphics = append(b.devices.Graphics,
		libvirtxml.DomainGraphic{Spice: &libvirtxml.DomainGraphicSpice{Listeners: b.socketListener(SPICESocket)}})
	b.devices.Channels = append(b.devices.Channels, libvirtxml.DomainChannel{
		Source: spiceChannel(),
		Target: &libvirtxml.DomainChannelTarget{
			VirtIO: &libvirtxml.DomainChannelTargetVirtIO{Name: "com.redhat.spice.0"},
		},
	})
}

func spiceChannel() *libvirtxml.DomainChardevSource {
	return &libvirtxml.DomainChardevSource{SpiceVMC: &libvirtxml.DomainChardevSourceSpiceVMC{}}
}

// addInputs adds a tablet, whose pointer follows the viewer's. Every guest also has a PS/2 mouse and
// keyboard.
func (b *builder) addInputs() {
	bus := b.image("hw_input_bus").model(b.Host, map[string]string{"usb": "usb-tablet", "virtio": "virtio-tablet-pci"})
	pointer := b.image("hw_pointer_model").oneOf("usbtablet", "ps2mouse")
	switch {
	case len(b.devices.Graphics) == 0:
	case bus != "":
		b.devices.Inputs = []libvirtxml.DomainInput{{Type: "tablet", Bus: bus}, {Type: "keyboard", Bus: bus}}
	case pointer == "usbtablet", pointer == "" && !strings.EqualFold(b.usbModel().text, "none"):
		b.devices.Inputs = []libvirtxml.DomainInput{{Type: "tablet", Bus: "usb"}}
	}
}

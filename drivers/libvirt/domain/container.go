package domain

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"libvirt.org/go/libvirtxml"
)

const (
	// LXC is the VirtType of a host whose guests are containers.
	LXC = "lxc"
	// RootFS is the directory in Plan.Dir on which the root disk of a container is mounted.
	RootFS = "rootfs"
	// FirstID is the lowest of the host's ids for containers, for users and groups. It is above the ranges of
	// useradd, systemd and package confine. It cannot change, because the files of existing containers have it.
	FirstID = 0x7200_0000
	// IDs is the number of users, and of groups, in a container.
	IDs = 1 << 16
)

// Link is an interface of a container. libvirt cannot join a container to a tap device, so the driver does.
type Link struct {
	Name string `xml:"name,attr"` // in the container
	Tap  string `xml:"tap,attr"`
	MAC  string `xml:"mac,attr"`
	MTU  int    `xml:"mtu,attr,omitempty"`
}

// LinksOf returns the interfaces that a container was built with.
func LinksOf(d *libvirtxml.Domain) []Link { return readNotes(d).Links }

// buildContainer is Build for a host with LXC.
func (b *builder) buildContainer() (*libvirtxml.Domain, error) {
	b.refuseForContainer()
	ids := []libvirtxml.DomainIDMapRange{{Target: uint(b.RootID), Count: IDs}}
	b.domain = &libvirtxml.Domain{Type: LXC, Name: b.Name, UUID: b.Spec.InstanceID,
		Memory: &libvirtxml.DomainMemory{Value: uint(b.Spec.MemoryMiB), Unit: "MiB"},
		VCPU:   &libvirtxml.DomainVCPU{Placement: "static", Value: uint(b.Spec.VCPUs)},
		OS: &libvirtxml.DomainOS{Type: &libvirtxml.DomainOSType{Arch: Arch, Type: "exe"}, Init: "/sbin/init",
			// cloud-init looks for the metadata service only with this variable.
			InitEnv: []libvirtxml.DomainOSInitEnv{{Name: "product_name", Value: "OpenStack Nova"}}},
		IDMap: &libvirtxml.DomainIDMap{UIDs: ids, GIDs: ids},
		Features: &libvirtxml.DomainFeatureList{
			// Without it a container that has no element interface would share the host's network.
			PrivNet: &libvirtxml.DomainFeature{},
			// With this capability systemd tries to mount debugfs and the like, which a user namespace may not.
			Capabilities: &libvirtxml.DomainFeatureCapabilities{Policy: "default",
				SysRawIO: &libvirtxml.DomainFeatureCapability{State: "off"}},
		},
		OnPoweroff: "destroy", OnReboot: "restart", OnCrash: "destroy",
		Metadata: &libvirtxml.DomainMetadata{XML: b.Metadata},
		Devices: &libvirtxml.DomainDeviceList{
			Filesystems: []libvirtxml.DomainFilesystem{{Target: &libvirtxml.DomainFilesystemTarget{Dir: "/"},
				Source: &libvirtxml.DomainFilesystemSource{
					Mount: &libvirtxml.DomainFilesystemSourceMount{Dir: filepath.Join(b.Dir, RootFS)}}}},
			Consoles: []libvirtxml.DomainConsole{{
				Source: &libvirtxml.DomainChardevSource{Pty: &libvirtxml.DomainChardevSourcePty{}}}},
		},
	}
	b.limitContainerCPU()
	b.addLinks()
	if b.err != nil {
		return nil, b.err
	}
	b.notes.write(b.domain)
	return b.domain, nil
}

// refuseForContainer refuses all that describes a virtual machine.
func (b *builder) refuseForContainer() {
	b.image("hw_vm_mode").or(b.image("vm_mode")).oneOf("exe")
	b.image("hw_architecture").or(b.image("architecture")).oneOf(x86Names...)
	for _, key := range slices.Sorted(maps.Keys(b.extraSpecs)) {
		if v := b.flavor(key); v.given() && (strings.HasPrefix(key, "hw:") || strings.HasPrefix(key, "hw_") ||
			strings.HasPrefix(key, "quota:") && !strings.HasPrefix(key, "quota:cpu_")) {
			v.refuse("a container has no virtual hardware")
		}
	}
	for _, key := range slices.Sorted(maps.Keys(b.properties)) {
		if v := b.image(key); v.given() && strings.HasPrefix(key, "hw_") && key != "hw_vm_mode" && key != "hw_architecture" {
			v.refuse("a container has no virtual hardware")
		}
	}
	switch s := b.Spec; {
	case s.RootGiB == 0:
		b.fail("a container needs a flavor with a root disk")
	case len(s.Volumes) > 0 || s.EphemeralGiB > 0 || s.SwapMiB > 0 || s.ConfigDrivePath != "":
		b.fail("a container has only a root disk: no volume, ephemeral disk, swap or config drive")
	case s.Kernel != nil:
		b.fail("a container cannot have a kernel of its own")
	case s.Placement != nil && len(s.Placement.Cells)+len(s.Placement.Devices) > 0:
		b.fail("a container has neither dedicated processors nor devices of the host")
	}
}

// limitContainerCPU gives the container the time of its vCPUs, unless the flavor has a quota for each.
func (b *builder) limitContainerCPU() {
	const defaultPeriod = 100_000 // of Linux, in microseconds
	b.addCPUQuota()
	if b.domain.CPUTune == nil {
		b.domain.CPUTune = &libvirtxml.DomainCPUTune{}
	}
	tune := b.domain.CPUTune
	if tune.Period == nil {
		tune.Period = &libvirtxml.DomainCPUTunePeriod{Value: defaultPeriod}
	}
	if tune.Quota == nil {
		tune.Quota = &libvirtxml.DomainCPUTuneQuota{Value: int64(tune.Period.Value)}
	}
	tune.Quota.Value *= int64(b.Spec.VCPUs)
	if p := b.Spec.Placement; p != nil && len(p.CPUs) > 0 { // all vCPUs have the shared processors
		var cpus []string
		for _, cpu := range p.CPUs[0] {
			cpus = append(cpus, strconv.Itoa(cpu))
		}
		b.domain.VCPU.CPUSet = strings.Join(cpus, ",")
	}
}

// addLinks notes the interfaces. They appear after the container has started, so its init waits for the last.
func (b *builder) addLinks() {
	for i, nic := range b.Spec.Interfaces {
		if nic.Tap == nil {
			b.fail("interface %s: a container can only be connected to a tap device", nic.ID)
			return
		}
		name := fmt.Sprint("eth", i)
		b.notes.Links = append(b.notes.Links, Link{Name: name, Tap: nic.Tap.Device, MAC: nic.MAC, MTU: nic.MTU})
		b.domain.OS.Init, b.domain.OS.InitArgs = "/bin/sh",
			[]string{"-c", "until [ -e /sys/class/net/" + name + " ]; do sleep 0.1; done; exec /sbin/init"}
	}
}

package guestdata

import (
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Of returns what the state knows of a guest. The interfaces are those of Interfaces or
// HostInterfaces. The caller adds what depends on the configuration and on the host: Domain,
// VendorData, AdminPassword, DedicatedCPUs, and the devices that the driver reported.
func Of(ins *instances.Instance, interfaces []Interface) *Guest {
	g := &Guest{ID: ins.ID, Num: ins.Num, ProjectID: ins.ProjectID, Name: ins.Name, Hostname: ins.Hostname,
		LaunchIndex: ins.LaunchIndex, ReservationID: ins.ReservationID, Zone: ins.Zone, FlavorName: ins.Flavor.Name,
		ImageID: ins.ImageID, KernelID: structs.ImageID(ins.ImageProps["kernel_id"]),
		RamdiskID: structs.ImageID(ins.ImageProps["ramdisk_id"]), Key: keyOf(ins), UserData: ins.UserData,
		Metadata: ins.Metadata, Password: ins.Password, Disks: disksOf(ins), Interfaces: interfaces,
		Options: ins.GuestOptions()}
	for _, f := range ins.Files {
		g.Files = append(g.Files, File{f.Path, f.Contents})
	}
	for _, i := range interfaces {
		if i.Tag != "" {
			g.Devices = append(g.Devices, Device{Type: DeviceNIC, MAC: i.MAC, Tags: []string{i.Tag}})
		}
		g.SecurityGroups = append(g.SecurityGroups, i.SecurityGroups...)
	}
	slices.Sort(g.SecurityGroups)
	g.SecurityGroups = slices.Compact(g.SecurityGroups)
	return g
}

// AddVolumes adds the volumes that the guest has.
func (g *Guest) AddVolumes(r state.Reader) {
	for a := range volumes.InstanceDisks(r, g.ID) {
		if a.Disk.BootIndex == 0 {
			g.Disks.Root = a.Device
		} else {
			g.Disks.Volumes = append(g.Disks.Volumes, a.Device)
		}
		if a.Disk.Tag != "" {
			g.Devices = append(g.Devices, Device{Type: DeviceDisk, Serial: string(a.VolumeID), Path: a.Device,
				Tags: []string{a.Disk.Tag}})
		}
	}
}

func keyOf(ins *instances.Instance) *Key {
	if ins.KeyName == "" || len(ins.PublicKeys) == 0 {
		return nil
	}
	k := &Key{Name: ins.KeyName, Type: "ssh", Data: strings.Join(ins.PublicKeys, "\n")}
	if strings.HasPrefix(k.Data, "-----BEGIN CERTIFICATE") {
		k.Type = "x509"
	}
	return k
}

// disksOf returns the names that the disks of the flavor have on the bus of the root
// device. Drivers attach them in this order.
func disksOf(ins *instances.Instance) Disks {
	root := ins.LocalRootDevice()
	prefix, isFirst := strings.CutSuffix(root, "a")
	if !isFirst {
		prefix = "/dev/vd"
	}
	d := Disks{Root: root}
	next := 'b'
	for range ins.EphemeralDisks() {
		d.Ephemeral = append(d.Ephemeral, prefix+string(next))
		next++
	}
	if ins.SwapMiB() > 0 {
		d.Swap = prefix + string(next)
	}
	return d
}

// portType is the binding:vif_type of the network service's ports.
const portType = "tap"

// Interfaces returns the interfaces of an instance from the state of a server.
func Interfaces(r state.Reader, id structs.InstanceID) []Interface {
	var all []Interface
	for _, p := range networks.DevicePorts(r, string(id)) {
		i := Interface{PortID: p.ID, NetworkID: p.NetworkID, Device: networks.DeviceName(p.ID), Type: portType,
			MAC: p.MAC,
			MTU: networks.GetNetwork(r, p.NetworkID).MTU, Tag: p.Tag, FixedIPs: p.FixedIPs}
		for _, ip := range p.FixedIPs {
			i.Subnets = append(i.Subnets, *networks.GetSubnet(r, ip.SubnetID))
		}
		if p.Direct() { // the host's DHCP service does not hear it
			i = WithoutDHCP([]Interface{i})[0]
			i.Device, i.Type = "", "hw_veb"
		}
		for f := range networks.PortFloatingIPs(r, p.ID) {
			i.FloatingIPs = append(i.FloatingIPs, f.Address)
		}
		for _, g := range p.Groups {
			i.SecurityGroups = append(i.SecurityGroups, networks.GetSecurityGroup(r, g).Name)
		}
		all = append(all, i)
	}
	for _, p := range networks.ExternalPorts(r, id) {
		i := Interface{PortID: p.ID, NetworkID: p.NetworkID, Device: networks.DeviceName(p.ID), Type: p.VIF.Type,
			MAC: p.MAC, MTU: p.MTU, Tag: p.Tag, FixedIPs: p.FixedIPs, Subnets: p.Subnets}
		for _, a := range p.FloatingIPs {
			i.FloatingIPs = append(i.FloatingIPs, a.Floating)
		}
		for _, g := range p.Groups {
			i.SecurityGroups = append(i.SecurityGroups, g.Name)
		}
		all = append(all, i)
	}
	return all
}

// HostInterfaces returns the interfaces of an instance from what the network agent of its host
// knows, so that guests can read their metadata while no server is reachable.
func HostInterfaces(v *networks.HostView, id structs.InstanceID) []Interface {
	type ordered struct {
		Interface
		order int
	}
	var found []ordered
	for n := range v.Networks {
		network := &v.Networks[n]
		for _, p := range network.Ports {
			if p.InstanceID == id {
				found = append(found, ordered{hostInterface(v, network, &p), p.Order})
			}
		}
	}
	slices.SortStableFunc(found, func(a, b ordered) int { return a.order - b.order })
	all := make([]Interface, len(found))
	for i := range found {
		all[i] = found[i].Interface
	}
	return all
}

func hostInterface(v *networks.HostView, n *networks.HostNetwork, p *networks.HostPort) Interface {
	i := Interface{PortID: p.ID, NetworkID: n.ID, Device: p.Device(), Type: portType, MAC: p.MAC, MTU: n.MTU,
		Tag: p.Tag, FixedIPs: p.FixedIPs, Subnets: n.Subnets, FloatingIPs: p.FloatingIPs}
	for _, g := range v.Groups {
		if slices.Contains(p.Groups, g.ID) {
			i.SecurityGroups = append(i.SecurityGroups, g.Name)
		}
	}
	return i
}

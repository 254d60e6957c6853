package backup

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/backup/target"
	"github.com/kilonova-cloud/kilonova/server/compute"
)

// disksOf returns the disks of an instance, the root disk first. Their sizes are those of the
// records, which a local disk may exceed. Swap and config drive are left out, because hosts make them anew.
func disksOf(rd state.Reader, ins *instances.Instance) (disks []target.Disk) {
	local := func(name string, gib int64, bootIndex int) {
		disks = append(disks, target.Disk{Name: name, Size: gib << 30, Bus: ins.DiskBus(), BootIndex: bootIndex,
			Encrypted: ins.Encrypted()})
	}
	if !ins.Flavor.RootOnVolume {
		local(backups.RootDisk, cmp.Or(ins.Flavor.RootGiB, ins.ImageMinDisk), 0)
		disks[0].Device = ins.LocalRootDevice()
	}
	for i, d := range ins.EphemeralDisks() {
		local(backups.EphemeralDisks[i], d.GiB, -1)
	}
	for _, guest := range volumes.GuestDisks(rd, ins.ID, "") {
		d := volumeDisk(rd, volumes.DiskOf(rd, ins.ID, guest.VolumeID))
		if d.BootIndex == 0 {
			disks = slices.Insert(disks, 0, d)
		} else {
			disks = append(disks, d)
		}
	}
	return disks
}

// excludeKey is the key in the metadata of an instance whose value lists the disks that its backups leave out.
const excludeKey = "kilonova:backup_exclude"

// disksIn returns the disks that a host reads for a new backup, and the names of those that it leaves out.
func disksIn(rd state.Reader, b *backups.Backup) (disks []target.Disk, leftOut []string) {
	switch b.Kind {
	case backups.KindCloud:
		return nil, nil
	case backups.KindVolume:
		return []target.Disk{detachedDisk(rd, volumes.GetVolume(rd, structs.VolumeID(b.SourceID)))}, nil
	}
	ins := instances.GetInstance(rd, structs.InstanceID(b.SourceID))
	p := cmp.Or(backups.GetPolicy(rd, b.PolicyID), &backups.Policy{})
	for _, d := range disksOf(rd, ins) {
		v := volumes.GetVolume(rd, structs.VolumeID(d.Name))
		shared := v != nil && v.Multiattach // other instances may write to it meanwhile
		if d.BootIndex != 0 && (shared || p.Excludes(d.Name) || ownerExcludes(ins, d)) {
			leftOut = append(leftOut, d.Name)
		} else {
			disks = append(disks, d)
		}
	}
	return disks, leftOut
}

// ownerExcludes reports whether the metadata of an instance names a disk, as in "ephemeral0, vdc, scratch".
func ownerExcludes(ins *instances.Instance, d target.Disk) bool {
	for name := range strings.SplitSeq(ins.Metadata[excludeKey], ",") {
		name = strings.TrimPrefix(strings.TrimSpace(name), "/dev/")
		isVolumeName := d.Volume != nil && name == d.Volume.Name
		if name != "" && (name == d.Name || name == d.Device || isVolumeName) {
			return true
		}
	}
	return false
}

// checkSize refuses a backup whose list of chunks would not fit into a message.
func checkSize(rd state.Reader, b *backups.Backup) error {
	disks, _ := disksIn(rd, b)
	var size int64
	for _, d := range disks {
		size += d.Size
	}
	if len(disks) > backups.MaxDisks || size > backups.MaxBytes {
		return conflict("%s has %d disks with %d GiB (want at most %d with %d GiB for a backup)", b.Source(),
			len(disks), size>>30, backups.MaxDisks, backups.MaxBytes>>30)
	}
	return nil
}

func volumeDisk(rd state.Reader, a *volumes.Attachment) target.Disk {
	d := detachedDisk(rd, a.Volume(rd))
	d.Name = string(a.VolumeID)
	d.Device, d.Bus = a.Device, a.Disk.Bus
	d.BootIndex, d.CDROM = a.Disk.BootIndex, a.Disk.CDROM
	d.Volume.DeleteOnTermination = a.Disk.DeleteOnTermination
	return d
}

func detachedDisk(rd state.Reader, v *volumes.Volume) target.Disk {
	d := target.Disk{Name: string(v.ID), Size: v.SizeGiB << 30, BootIndex: -1, Volume: &target.Volume{
		Name: *cmp.Or(v.Name, new("")), Metadata: v.Metadata, Bootable: v.Bootable, ImageMetadata: v.ImageMetadata}}
	if t := volumes.GetType(rd, v.TypeID); t != nil {
		d.Volume.Type, d.Encrypted = t.Name, t.Encryption != nil
	}
	return d
}

func portsOf(rd state.Reader, id structs.InstanceID) (ports []target.Port) {
	for _, i := range compute.InterfacesOf(rd, id) {
		port := target.Port{ID: i.PortID, NetworkID: i.NetworkID, NetworkName: i.Network, MAC: i.MAC,
			PortSecurity: true}
		for _, ip := range i.FixedIPs {
			if address, err := netip.ParseAddr(ip.Address); err == nil {
				port.FixedIPs = append(port.FixedIPs, target.FixedIP{SubnetID: ip.SubnetID, Address: address})
			}
		}
		if p := networks.GetPort(rd, structs.PortID(i.PortID)); p != nil {
			port.PortSecurity, port.SecurityGroups = !p.NoSecurity, groupsOf(rd, p)
		}
		ports = append(ports, port)
	}
	return ports
}

func groupsOf(rd state.Reader, p *networks.Port) (groups []target.SecurityGroup) {
	for _, id := range p.Groups {
		if g := networks.GetSecurityGroup(rd, id); g != nil {
			groups = append(groups, target.SecurityGroup{ID: string(id), Name: g.Name})
		}
	}
	return groups
}

func instanceOf(rd state.Reader, ins *instances.Instance) target.Instance {
	f := &ins.Flavor
	out := target.Instance{ID: string(ins.ID), Name: ins.Name, Hostname: ins.Hostname,
		Description: *cmp.Or(ins.Description, new("")), ProjectID: string(ins.ProjectID), UserID: string(ins.UserID),
		Zone: ins.Zone, ImageID: string(ins.ImageID), ImageProperties: ins.ImageProps, Metadata: ins.Metadata,
		Tags: ins.Tags, UserData: ins.UserData, KeyName: ins.KeyName, PublicKeys: ins.PublicKeys,
		ConfigDrive: ins.ConfigDrive,
		Flavor: target.Flavor{ID: string(f.ID), Name: f.Name, VCPUs: f.VCPUs, MemoryMiB: f.MemoryMiB,
			RootGiB: f.RootGiB, EphemeralGiB: f.EphemeralGiB, SwapMiB: f.SwapMiB, ExtraSpecs: f.ExtraSpecs}}
	if h := instances.GetHost(rd, ins.HostID); h != nil {
		out.Driver = h.Driver
	}
	if ins.Machine != nil {
		out.MachineType = ins.Machine.Type
	}
	return out
}

func newManifest(b *backups.Backup) *target.Manifest {
	return &target.Manifest{ID: string(b.ID), CreatedAt: b.CreatedAt.Time().UTC(), PolicyID: b.PolicyID,
		PolicyName: b.PolicyName, AllProjects: b.AllProjects, Sequence: b.Sequence}
}

// manifestOf describes what a host has read. The source has the same devices as at that moment, because their
// change cancels the backup.
func manifestOf(rd state.Reader, b *backups.Backup, result *backups.Result) (*target.Manifest, error) {
	m := newManifest(b)
	m.Consistency = consistencyOf(result)
	m.Disks, m.LeftOut = disksIn(rd, b)
	if b.Kind == backups.KindVolume {
		m.Volume = &target.DetachedVolume{ID: b.SourceID, ProjectID: string(b.ProjectID)}
	} else {
		ins := instances.GetInstance(rd, structs.InstanceID(b.SourceID))
		m.Instance, m.Ports = instanceOf(rd, ins), portsOf(rd, ins.ID)
		m.UEFIVariables, m.TPMState = result.UEFIVariables, result.TPMState
		if len(m.TPMState) > 0 {
			m.TPMKey = volumes.InstanceKey(rd, ins.ID)
		}
	}
	if !slices.EqualFunc(m.Disks, result.Disks, func(a target.Disk, b backups.Disk) bool { return a.Name == b.Name }) {
		return nil, conflict("the host has read other disks than %s has", b.Source())
	}
	for i, d := range result.Disks {
		m.Disks[i].Size = d.Size
		for index, sum := range d.Chunks.All() {
			m.Disks[i].Chunks = append(m.Disks[i].Chunks, target.Chunk{Index: index, Sum: sum})
		}
	}
	return m, nil
}

func consistencyOf(result *backups.Result) string {
	switch {
	case !result.Running:
		return "stopped"
	case result.Frozen:
		return "frozen"
	}
	return "crash"
}

// recordOf returns the record of a manifest.
func recordOf(m *target.Manifest) backups.Backup {
	size, data := m.Size()
	b := backups.Backup{ID: structs.InstanceBackupID(m.ID), PolicyID: m.PolicyID, PolicyName: m.PolicyName,
		AllProjects: m.AllProjects, Sequence: m.Sequence, CreatedAt: structs.TimeOf(m.CreatedAt),
		Content: &backups.Content{Consistency: m.Consistency, Disks: len(m.Disks), Size: size, Data: data,
			LeftOut: m.LeftOut}}
	name, project := m.Owner()
	b.SourceName, b.ProjectID = name, structs.ProjectID(project)
	if m.Cloud != nil {
		b.Content.Disks, b.Content.LostFiles = 0, len(m.Cloud.Lost)
	}
	for _, d := range m.Disks {
		if d.Volume != nil {
			b.Content.Volumes = append(b.Content.Volumes, structs.VolumeID(d.Name))
		}
	}
	return b
}

package job

import (
	"maps"
	"math"
	"reflect"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/network"
)

// classes has the class of a change of each attribute that instances depend on. "attachments" stands for
// ports and volumes that were attached or detached through other APIs, "program" for all that a runner applies,
// and "runner" for the first or last use of one.
var classes = map[string]jobs.Class{
	"metadata": jobs.InPlace, "tags": jobs.InPlace, "security_groups": jobs.InPlace, "floating_ip": jobs.InPlace,
	"size": jobs.InPlace, "attachments": jobs.InPlace, "port_security": jobs.InPlace, "admin_state": jobs.InPlace,
	"program": jobs.InPlace, "runner": jobs.Replace,
	"flavor": jobs.Resize,
	"image":  jobs.Rebuild, "user_data": jobs.Rebuild, "key": jobs.Rebuild,
	"hints": jobs.Replace, "on_partition": jobs.Replace, "config_drive": jobs.Replace, "root_volume": jobs.Replace,
	"network": jobs.Replace, "addresses": jobs.Replace, "volume": jobs.Replace, "placement": jobs.Replace,
}

// difference says what the instance of a slot has other than a group describes.
type difference struct {
	names  []string // keys of classes
	shrink bool     // the flavor has a smaller disk

	ports        map[structs.PortID]network.Change[networks.PortSpec]
	sizes        map[structs.VolumeID]int64
	attach       []jobs.SlotVolume
	extraPorts   []structs.PortID
	extraVolumes []structs.VolumeID
	allocate     map[structs.PortID]structs.NetworkID
	release      []structs.FloatingIPID
}

func (d *difference) note(name string, differs bool) {
	if differs && !d.has(name) {
		d.names = append(d.names, name)
	}
}

func (d *difference) has(name string) bool { return slices.Contains(d.names, name) }

// drop removes a name if the difference is not to be corrected.
func (d *difference) drop(name string, drop bool) {
	d.names = slices.DeleteFunc(d.names, func(other string) bool { return drop && other == name })
}

// needs reports whether one of the differences has a class.
func (d *difference) needs(class jobs.Class) bool {
	return slices.ContainsFunc(d.names, func(name string) bool { return classes[name] == class })
}

// class returns the class of the change that removes all differences.
func (d *difference) class() (worst jobs.Class) {
	for _, name := range d.names {
		worst = max(worst, classes[name])
	}
	if d.shrink || d.needs(jobs.Resize) && d.needs(jobs.Rebuild) {
		return jobs.Replace
	}
	return worst
}

// inPlace returns the class of the change that removes only what can be changed in place.
func (d *difference) inPlace() jobs.Class {
	if d.needs(jobs.InPlace) {
		return jobs.InPlace
	}
	return jobs.NoChange
}

// sameGuest reports whether the instances of two groups differ at most in what is changed in place.
func sameGuest(a, b *jobs.Group) bool {
	t := b.Template
	t.Metadata, t.Tags = a.Template.Metadata, a.Template.Tags
	if t.Runner {
		t.KeyName, t.PublicKey = a.Template.KeyName, a.Template.PublicKey
	}
	samePort := func(a, b jobs.Network) bool { return a.ID == b.ID && slices.Equal(a.Addresses, b.Addresses) }
	sameVolume := func(a, b jobs.Volume) bool { return a.Name == b.Name }
	return reflect.DeepEqual(a.Template, t) && reflect.DeepEqual(a.Placement, b.Placement) &&
		slices.EqualFunc(a.Networks, b.Networks, samePort) && slices.EqualFunc(a.Volumes, b.Volumes, sameVolume)
}

// Drift returns the attributes in which users have changed the instance of a slot through other APIs.
func Drift(rd state.Reader, j *jobs.Job, slot *jobs.Slot) []string {
	ins := instances.GetInstance(rd, slot.InstanceID)
	correcting := slot.Task != jobs.NoTask && (slot.Task != jobs.TaskAdjust || slot.Reason == "")
	if ins == nil || ins.Deleted() || slot.Run > 0 || correcting {
		return nil
	}
	d := compare(rd, j, slot, ins, slot.Spec(rd))
	d.drop("floating_ip", true) // the keeper adds it
	return d.names
}

// compare returns the difference between the instance of a slot and a group of any version.
func compare(rd state.Reader, j *jobs.Job, slot *jobs.Slot, ins *instances.Instance, g *jobs.Group) *difference {
	d, want, t, was := &difference{}, instanceOf(g, slot), &g.Template, &slot.Spec(rd).Template
	d.note("metadata", !maps.Equal(ins.Metadata, want.Metadata))
	d.note("tags", !slices.Equal(ins.Tags, t.Tags))
	if d.note("flavor", ins.Flavor.ID != t.FlavorID); d.has("flavor") {
		from, to := &ins.Flavor, instances.GetFlavor(rd, t.FlavorID)
		if m := instances.GetMigration(rd, ins.MigrationID); m != nil { // a resize can be reverted
			from = &m.OldFlavor
		}
		d.shrink = to != nil && compute.ShrinksDisk(from, to)
	}
	has, wants := slot.Content(rd, ins), t.Content(want.UserData)
	if ins.Flavor.RootOnVolume && was.RootGiB == 0 { // an image that only lists volumes leaves no trace
		has.ImageID = was.ImageID
	}
	d.note("image", has.ImageID != wants.ImageID)
	d.note("user_data", has.UserData != wants.UserData)
	d.note("program", slot.Spec(rd).ProgramDigest() != g.ProgramDigest())
	d.note("runner", has.Runner != t.Runner)
	d.note("key", has.Key != wants.Key && !d.has("runner"))
	d.note("hints", has.Hints != wants.Hints)
	d.note("config_drive", has.ConfigDrive != t.ConfigDrive && !d.has("runner"))
	d.note("root_volume", has.RootGiB != t.RootGiB || (t.RootGiB > 0 && !ins.Flavor.RootOnVolume))
	if j.ExternalPorts {
		d.compareExternalPorts(rd, j, slot, g)
	} else {
		d.comparePorts(rd, slot, g)
		d.compareFloatingIPs(rd, j, slot, g)
	}
	d.compareVolumes(rd, slot, g)
	return d
}

func (d *difference) comparePorts(rd state.Reader, slot *jobs.Slot, g *jobs.Group) {
	d.ports = map[structs.PortID]network.Change[networks.PortSpec]{}
	d.note("network", len(slot.Ports) != len(g.Networks))
	for i, id := range slot.Ports[:min(len(slot.Ports), len(g.Networks))] {
		p, n := networks.GetPort(rd, id), &g.Networks[i]
		if !portSuits(p, n, slot.Index) || p.DeviceID != string(slot.InstanceID) {
			d.note("network", true)
			continue
		}
		d.comparePort(rd, p, n)
	}
	for _, p := range networks.DevicePorts(rd, string(slot.InstanceID)) {
		if !slices.Contains(slot.Ports, p.ID) && !p.Deleted {
			d.extraPorts = append(d.extraPorts, p.ID)
		}
	}
	d.note("attachments", len(d.extraPorts) > 0)
}

// comparePort finds what a port has other than a new one would. It keeps port security that a user has added.
func (d *difference) comparePort(rd state.Reader, p *networks.Port, n *jobs.Network) {
	var groups []structs.SecurityGroupID
	for _, group := range n.SecurityGroups {
		groups = append(groups, structs.SecurityGroupID(group))
	}
	insecure := p.NoSecurity && groups == nil && networks.GetNetwork(rd, p.NetworkID).NoSecurity
	if groups == nil && !insecure {
		groups = append(groups, networks.DefaultGroupID(p.ProjectID))
	}
	var given network.Given
	differs := func(name, attribute string, differs bool) {
		d.note(name, differs)
		if differs {
			given = append(given, attribute)
		}
	}
	differs("security_groups", "security_groups", !slices.Equal(p.Groups, groups))
	differs("port_security", "port_security_enabled", p.NoSecurity != insecure)
	differs("admin_state", "admin_state_up", p.AdminDown)
	if given != nil {
		d.ports[p.ID] = network.Change[networks.PortSpec]{Given: given, Apply: func(spec *networks.PortSpec) {
			spec.Port.Groups, spec.Port.NoSecurity = groups, insecure
			spec.Port.AdminDown = false
		}}
	}
}

// compareFloatingIPs accepts any floating IP of the right network, and releases only those of the slot.
func (d *difference) compareFloatingIPs(rd state.Reader, j *jobs.Job, slot *jobs.Slot, g *jobs.Group) {
	d.allocate = map[structs.PortID]structs.NetworkID{}
	for i, id := range slot.Ports[:min(len(slot.Ports), len(g.Networks))] {
		from, found := g.Networks[i].FloatingFrom, false
		for f := range networks.PortFloatingIPs(rd, id) {
			if found = found || f.NetworkID == from; f.NetworkID != from && f.Description == slot.Mark() {
				d.release = append(d.release, f.ID)
			}
		}
		if from != "" && !found && !slot.IsExtra(j) {
			d.allocate[id] = from
		}
	}
	d.note("floating_ip", len(d.allocate)+len(d.release) > 0)
}

// volumeOf returns the volume of a slot with a name, or nil if the slot has none or it is missing. Of an
// external one it has only the id, and the size while the instance has it.
func volumeOf(rd state.Reader, slot *jobs.Slot, name string) *volumes.Volume {
	i := slices.IndexFunc(slot.Volumes, func(v jobs.SlotVolume) bool { return v.Name == name })
	switch {
	case i < 0:
		return nil
	case !slot.Volumes[i].External:
		return slot.OwnVolume(rd, slot.Volumes[i].ID)
	}
	if a := volumes.DiskOf(rd, slot.InstanceID, slot.Volumes[i].ID); a != nil {
		return a.Volume(rd)
	}
	return &volumes.Volume{Layout: volumes.Layout{ID: slot.Volumes[i].ID, SizeGiB: math.MaxInt32}}
}

const volumeIsMissing = "its volume %s is missing: `kilonova job restart -new-volumes` makes an empty one"

// missingVolume returns the name of a volume of a group that a slot has had and lost, or "".
func missingVolume(rd state.Reader, slot *jobs.Slot, g *jobs.Group) string {
	for _, spec := range g.Volumes {
		if slot.Volume(spec.Name) != "" && volumeOf(rd, slot, spec.Name) == nil {
			return spec.Name
		}
	}
	return ""
}

func (d *difference) compareVolumes(rd state.Reader, slot *jobs.Slot, g *jobs.Group) {
	d.sizes = map[structs.VolumeID]int64{}
	var wanted []structs.VolumeID
	for _, spec := range g.Volumes {
		id := slot.Volume(spec.Name)
		wanted = append(wanted, id)
		d.note("volume", id == "")
		v := volumeOf(rd, slot, spec.Name)
		if v != nil && volumes.DiskOf(rd, slot.InstanceID, id) == nil {
			d.attach = append(d.attach, jobs.SlotVolume{Name: spec.Name, ID: id})
		}
		if v != nil && v.PromisedGiB() < spec.SizeGiB {
			d.sizes[id] = spec.SizeGiB
		}
	}
	for a := range volumes.InstanceDisks(rd, slot.InstanceID) {
		switch own := slot.Volume(a.Disk.Tag) == a.VolumeID; {
		case slices.Contains(wanted, a.VolumeID):
		case own: // its guest may be writing to it
			d.note("volume", true)
		case !a.Disk.Made: // otherwise it is the root volume, or the image lists it
			d.extraVolumes = append(d.extraVolumes, a.VolumeID)
		}
	}
	d.note("size", len(d.sizes) > 0)
	d.note("attachments", len(d.attach)+len(d.extraVolumes) > 0)
}

// changeOf returns the difference that a deployment of a group has to remove from a slot. misplaced has the
// indexes of the slots whose hosts break its rules. The result is nil for a slot without an instance.
func changeOf(rd state.Reader, j *jobs.Job, slot *jobs.Slot, g *jobs.Group, misplaced map[int]bool) *difference {
	ins := instances.GetInstance(rd, slot.InstanceID)
	if ins == nil || ins.Deleted() {
		return nil
	}
	if slot.Task == jobs.TaskReplace { // its successor gets the version
		return &difference{}
	}
	d := compare(rd, j, slot, ins, g)
	d.note("placement", misplaced[slot.Index])
	return d
}

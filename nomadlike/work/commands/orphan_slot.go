package commands

import (
	"cmp"
	"slices"

	"github.com/kilonova-cloud/kilonova/internal/uuids"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/operation"
)

// returnToSlot gives ins, the new instance of an orphan, to the slot that its guest had, and returns that slot
// or nil. It deletes the restored instance of the slot if its host has neither guest nor disks of it.
func returnToSlot(tx *state.Txn, ins *instances.Instance, o *instances.Orphan, now structs.Time) (*jobs.Slot, error) {
	if o.Kept != nil { // its slot has gone on without it
		return nil, nil
	}
	slot := jobs.SlotOfOrphan(tx, o)
	was := cmp.Or(o.Guest.Origin, &instances.GuestOrigin{}).Slot
	if slot == nil && was != nil && ins.Deleted() && ins.Name == was.Name {
		return nil, structs.Errorf(structs.KindConflict, "The orphan belongs to slot %s of job %s, which does not "+
			"exist. Run or scale the job first, or adopt the orphan with another name.", was.Name, was.Job)
	}
	if slot == nil || !ins.Deleted() || slot.InstanceID == ins.ID {
		return nil, nil
	}
	if ins.ProjectID != slot.ProjectID {
		return nil, structs.Errorf(structs.KindInvalid, "The orphan belongs to %s in project %s: name no other.",
			slot.Mark(), slot.ProjectID)
	}
	if old := instances.GetInstance(tx, slot.InstanceID); old != nil && lacksGuest(tx, old) {
		deleteInstance(tx, old, nil, now)
	}
	if err := jobs.Adopt(tx, slot, ins.ID); err != nil {
		return nil, err
	}
	slot = jobs.SlotOf(tx, ins.ID)
	t := &slot.Spec(tx).Template
	ins.Hostname, ins.Tags = slot.Name(), t.Tags
	ins.ConfigDrive = t.ConfigDrive
	if was != nil {
		ins.ConfigDrive = was.Content.ConfigDrive
	}
	ins.KeyName = t.KeyName
	if t.PublicKey != "" {
		ins.PublicKeys = []string{t.PublicKey}
	}
	return slot, nil
}

// lacksGuest reports whether the host of an idle instance has reported its guest as missing.
func lacksGuest(r state.Reader, ins *instances.Instance) bool {
	return ins.VM == instances.VMStopped && ins.Power == instances.PowerNoState && ins.OperationID == "" &&
		!instances.Unreported(r, ins.HostID)
}

// connectSlot gives an adopted instance those ports and volumes of its slot that its guest has. It creates
// the ports that are newer than the backup.
func connectSlot(tx *state.Txn, slot *jobs.Slot, ins *instances.Instance, origin *instances.GuestOrigin,
	now structs.Time) error {
	var ports []networks.DevicePort
	nets := slot.Spec(tx).Networks
	for i, p := range origin.Ports {
		switch exists := networks.GetPort(tx, p.ID) != nil; {
		case exists && slices.Contains(slot.Ports, p.ID):
			ports = append(ports, networks.DevicePort{PortID: p.ID})
		case !exists && i < len(nets) && isFreeOn(tx, p, nets[i].ID):
			ports = append(ports, networks.DevicePort{New: lostPort(tx, p, slot.ProjectID, &nets[i])})
		}
	}
	connected, err := networks.ConnectDevice(tx, deviceOf(ins), ports, now)
	if err != nil {
		return err
	}
	if len(connected) == len(nets) {
		jobs.SetPorts(tx, ins.ID, connected, now)
	}
	var disks []volumes.DiskSpec
	for _, v := range slot.Spec(tx).Volumes {
		id := slot.Volume(v.Name)
		has := origin.Slot == nil || slices.Contains(origin.Volumes, id) // older hosts keep neither
		if has && slot.OwnVolume(tx, id) != nil {
			attachment := uuids.Derive(uuids.OID, string(ins.ID)+string(id))
			disks = append(disks, volumes.DiskSpec{AttachmentID: structs.AttachmentID(attachment),
				VolumeID: id, Disk: volumes.Disk{Tag: v.Name, BootIndex: -1}})
		}
	}
	if err := addDisks(tx, ins, disks, "", now); err != nil {
		return err
	}
	for _, a := range slices.Collect(volumes.InstanceDisks(tx, ins.ID)) {
		volumes.CompleteDisk(tx, a, now) // the guest has it already
	}
	return nil
}

// isFreeOn reports whether the addresses of a guest's port are on a network, and free.
func isFreeOn(r state.Reader, p instances.GuestPort, network structs.NetworkID) bool {
	return len(p.FixedIPs) > 0 && !slices.ContainsFunc(p.FixedIPs, func(ip networks.FixedIP) bool {
		s := networks.GetSubnet(r, ip.SubnetID)
		return s == nil || s.NetworkID != network || networks.AddressOwner(r, s.ID, ip.Address) != nil
	})
}

// lostPort describes the port of a guest, with the security groups of its job.
func lostPort(r state.Reader, p instances.GuestPort, project structs.ProjectID, n *jobs.Network) *networks.PortSpec {
	port := networks.Port{Resource: networks.Resource{ProjectID: project}, ID: p.ID, NetworkID: n.ID, MAC: p.MAC,
		FixedIPs: slices.Clone(p.FixedIPs), NoSecurity: networks.GetNetwork(r, n.ID).NoSecurity}
	for _, id := range n.SecurityGroups {
		port.Groups = append(port.Groups, structs.SecurityGroupID(id))
	}
	return &networks.PortSpec{Port: port, DefaultGroup: port.Groups == nil && !port.NoSecurity}
}

// recordContent takes in what a guest of a job was made from, if a restore has lost that.
func recordContent(tx *state.Txn, g instances.Guest) {
	if !jobs.Unrecorded(tx, g) {
		return
	}
	content := g.Origin.Slot.Content
	jobs.SetFound(tx, g.InstanceID, &content)
	ins := instances.GetInstance(tx, g.InstanceID).Copy()
	if img := images.GetImage(tx, content.ImageID); img != nil && !ins.Flavor.RootOnVolume {
		ins.ImageID, ins.ImageSHA512 = img.ID, img.SHA512
		ins.ImageProps, ins.ImageMinDisk = img.Properties, img.MinDiskGiB
		instances.PutInstance(tx, ins)
	}
}

// requireNoRival refuses an operation that could start the guest of a slot beside a newer one of that slot.
func requireNoRival(tx *state.Txn, ins *instances.Instance, t *operation.Table) error {
	slot := jobs.SlotOf(tx, ins.ID)
	if slot == nil || !settings.Reached(tx, fsm.FormatOwners) || (ins.Power == instances.PowerRunning && !t.FromDown) {
		return nil
	}
	if o := slot.Rival(tx); o != nil {
		return structs.Errorf(structs.KindConflict, "Cannot '%s' instance %s: %s.", t.Action, ins.ID,
			jobs.RivalReason(o))
	}
	return nil
}

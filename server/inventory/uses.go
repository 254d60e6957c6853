package inventory

import (
	"slices"
	"strconv"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/authorities"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/ec2s"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// usedBy has the search for each kind of resource that others refer to.
var usedBy = map[string]func(*search, string){
	"flavor":          (*search).flavor,
	"floating-ip":     (*search).floatingIP,
	"image":           (*search).image,
	"instance":        (*search).instance,
	"keypair":         (*search).keypair,
	"network":         (*search).network,
	"port":            (*search).port,
	"router":          (*search).router,
	"security-group":  (*search).securityGroup,
	"server-group":    (*search).serverGroup,
	"subnet":          (*search).subnet,
	"volume":          (*search).volume,
	"volume-group":    (*search).volumeGroup,
	"volume-snapshot": (*search).snapshot,
	"volume-type":     (*search).volumeType,
}

func (s *search) image(text string) {
	id := structs.ImageID(text)
	boots := func(properties map[string]string) bool {
		boot := instances.BootImagesOf(properties)
		return boot.Kernel == id || boot.Ramdisk == id
	}
	s.inInstances(func(ins *instances.Instance) bool {
		return ins.ImageID == id || ins.ShelvedImageID == id || boots(ins.ImageProps)
	})
	s.inVersions(func(_ *jobs.Version, g jobs.Group) bool { return g.Template.ImageID == id })
	s.inTemplates("imageid", ec2s.ShortID("ami", id))
	for i := range within(s, images.Images, images.ImagesOfProject) {
		if boots(i.Properties) {
			found(s, "image", i)
		}
	}
	for r := range jobs.ActiveRollouts(s.rd) {
		if slices.ContainsFunc(r.Regions, func(p jobs.RegionProgress) bool { return slices.Contains(p.Copies, text) }) {
			found(s, "rollout", r)
		}
	}
}

func (s *search) flavor(text string) {
	id := structs.FlavorID(text)
	s.inInstances(func(ins *instances.Instance) bool { return ins.Flavor.ID == id })
	s.inVersions(func(_ *jobs.Version, g jobs.Group) bool { return g.Template.FlavorID == id })
	f := instances.GetFlavor(s.rd, id)
	if f != nil {
		s.inTemplates("instancetype", f.Name)
	}
}

func (s *search) keypair(name string) {
	s.inInstances(func(ins *instances.Instance) bool { return ins.KeyName == name && ins.UserID == s.user })
	s.inVersions(func(v *jobs.Version, g jobs.Group) bool { return g.Template.KeyName == name && v.UserID == s.user })
	s.inTemplates("keyname", name)
}

func (s *search) serverGroup(id string) {
	foundAll(s, "instance", instances.GroupMembers(s.rd, structs.ServerGroupID(id)))
	s.inVersions(func(_ *jobs.Version, g jobs.Group) bool { return g.Template.Hints["group"] == id })
}

func (s *search) instance(text string) {
	id := structs.InstanceID(text)
	slot := jobs.SlotOf(s.rd, id)
	if slot != nil {
		found(s, "job", jobs.Get(s.rd, slot.Key))
	}
	s.inVPNs(func(v *authorities.VPN) bool { return v.InstanceID == id })
	for _, p := range networks.DevicePorts(s.rd, text) {
		for b := range networks.ProjectBalancers(s.rd, p.ProjectID) {
			if b.Job == "" && slices.ContainsFunc(p.FixedIPs, b.HasMember) {
				found(s, "load-balancer", b)
			}
		}
	}
}

func (s *search) network(text string) {
	id := structs.NetworkID(text)
	s.behindPorts(networks.NetworkPorts(s.rd, id))
	s.inJobNetworks(func(n jobs.Network) bool { return n.ID == id || n.FloatingFrom == id })
	s.inVersions(func(_ *jobs.Version, g jobs.Group) bool {
		return slices.ContainsFunc(g.Balancers, func(b jobs.Balancer) bool { return b.FloatingFrom == id })
	})
	s.inVPNs(func(v *authorities.VPN) bool { return v.NetworkID == id })
	for subnet := range networks.NetworkSubnets(s.rd, id) {
		s.inTemplates("subnetid", ec2s.ShortID("subnet", subnet.ID))
	}
}

func (s *search) subnet(id string) {
	s.behindPorts(networks.SubnetPorts(s.rd, structs.SubnetID(id)))
	s.inTemplates("subnetid", ec2s.ShortID("subnet", id))
}

func (s *search) securityGroup(text string) {
	id := structs.SecurityGroupID(text)
	s.behindPorts(networks.GroupPorts(s.rd, id))
	s.inJobNetworks(func(n jobs.Network) bool { return slices.Contains(n.SecurityGroups, text) })
	s.inVPNs(func(v *authorities.VPN) bool { return v.GroupID == id })
	s.inTemplates("group", ec2s.ShortID("sg", id))
	for rule := range within(s, networks.SecurityGroupRules, networks.ProjectSecurityGroupRules) {
		if rule.RemoteGroupID == id && rule.GroupID != id {
			found(s, "security-group", networks.GetSecurityGroup(s.rd, rule.GroupID))
		}
	}
}

func (s *search) router(text string) {
	id := structs.RouterID(text)
	for _, p := range networks.RouterInterfaces(s.rd, id) {
		found(s, "network", networks.GetNetwork(s.rd, p.NetworkID))
	}
	for f := range within(s, networks.FloatingIPs, networks.ProjectFloatingIPs) {
		if f.RouterID == id {
			found(s, "floating-ip", f)
		}
	}
	s.inVPNs(func(v *authorities.VPN) bool { return v.RouterID == id })
}

func (s *search) port(text string) {
	id := structs.PortID(text)
	s.holdersOf(id)
	foundAll(s, "floating-ip", networks.PortFloatingIPs(s.rd, id))
}

func (s *search) floatingIP(id string) {
	f := networks.GetFloatingIP(s.rd, structs.FloatingIPID(id))
	if f == nil {
		return
	}
	s.holdersOf(f.PortID)
	for forwarding := range networks.Forwardings(s.rd, f.ID) {
		s.holdersOf(forwarding.PortID)
	}
}

// holdersOf adds the device, trunk, job and VPN that have a port.
func (s *search) holdersOf(id structs.PortID) {
	p := networks.GetPort(s.rd, id)
	if p == nil {
		return
	}
	s.deviceOf(p)
	found(s, "trunk", networks.GetTrunk(s.rd, p.TrunkID))
	s.inSlots(p.ProjectID, func(slot *jobs.Slot) bool { return slices.Contains(slot.Ports, id) })
	s.inVPNs(func(v *authorities.VPN) bool { return v.PortID == id })
}

func (s *search) volume(id string) {
	v := volumes.GetVolume(s.rd, structs.VolumeID(id))
	if v == nil {
		return
	}
	for a := range volumes.VolumeAttachments(s.rd, v.ID) {
		found(s, "instance", instances.GetInstance(s.rd, a.InstanceID))
	}
	s.inSlots(v.ProjectID, func(slot *jobs.Slot) bool {
		return slices.ContainsFunc(slot.Volumes, func(own jobs.SlotVolume) bool { return own.ID == v.ID })
	})
	foundAll(s, "volume-snapshot", volumes.VolumeSnapshots(s.rd, v.ID))
	foundAll(s, "volume", volumes.Readers(s.rd, v.ID))
}

func (s *search) volumeGroup(id string) { foundAll(s, "volume", volumes.GroupVolumes(s.rd, id)) }

func (s *search) snapshot(id string) {
	isDisk := func(d ec2s.Disk) bool { return string(d.SnapshotID) == id }
	for i := range state.From[ec2s.Image](s.rd, "ec2_images", "") {
		if slices.ContainsFunc(i.Disks, isDisk) {
			found(s, "image", images.GetImage(s.rd, i.ID))
		}
	}
	for i := range within(s, images.Images, images.ImagesOfProject) {
		if strings.Contains(i.Properties["block_device_mapping"], strconv.Quote(id)) {
			found(s, "image", i)
		}
	}
	s.inTemplates("snapshotid", ec2s.ShortID("snap", id))
}

func (s *search) volumeType(text string) {
	id := structs.VolumeTypeID(text)
	for v := range within(s, volumes.Volumes, volumes.ProjectVolumes) {
		if v.TypeID == id {
			found(s, "volume", v)
		}
	}
	s.inVersions(func(_ *jobs.Version, g jobs.Group) bool {
		return slices.ContainsFunc(g.Volumes, func(v jobs.Volume) bool { return v.TypeID == id })
	})
}

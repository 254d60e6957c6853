package backup

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/backup/target"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// copier describes a new instance that is like the one in a manifest. It looks for flavors and security groups
// by id and then by name, because the manifest may be of another cloud.
type copier struct {
	computing *compute.Service
	caller    policy.Caller
	rd        state.Reader
	manifest  *target.Manifest
	req       *api.BackupRestoreRequest
	// imported is the fingerprint of an import, and "" for a backup.
	imported string
	dryRun   bool

	spec  compute.CreateSpec
	from  compute.FromBackup
	notes []string // what the new instance lacks
}

func (c *copier) note(format string, args ...any) {
	c.notes = append(c.notes, fmt.Sprintf(format, args...))
}

func (c *copier) create(ctx context.Context) (*api.BackupRestore, error) {
	m, old := c.manifest, &c.manifest.Instance
	c.spec = compute.CreateSpec{Name: c.req.Name, Zone: c.req.Zone, Metadata: old.Metadata, Tags: old.Tags,
		UserData: old.UserData, ConfigDrive: old.ConfigDrive}
	if old.Description != "" {
		c.spec.Description = &old.Description
	}
	if c.req.Name == old.Name {
		c.spec.Hostname = old.Hostname
	}
	if len(old.PublicKeys) > 0 {
		c.spec.KeyName, c.spec.PublicKey = old.KeyName, old.PublicKeys[0]
	}
	c.from = compute.FromBackup{ID: structs.InstanceBackupID(m.ID), Stopped: c.req.Stopped, Key: m.TPMKey,
		ImageProperties: old.ImageProperties, MachineType: old.MachineType, PublicKeys: old.PublicKeys,
		Import: c.imported, DryRun: c.dryRun}
	if instances.BootImagesOf(old.ImageProperties).Kernel != "" {
		c.note("The old guest booted a kernel from an image. The new one needs a boot loader on its disk.")
	}
	if err := c.chooseProject(); err != nil {
		return nil, err
	}
	if err := cmp.Or(c.chooseFlavor(), c.addPorts(ctx)); err != nil {
		return nil, err
	}
	if err := c.addVolumes(); err != nil {
		return nil, err
	}
	id, err := c.computing.CreateFromBackup(ctx, c.caller, c.spec, &c.from)
	return &api.BackupRestore{InstanceID: string(id), RequestID: c.caller.RequestID,
		Notes: append(leftOutNotes(m), c.notes...)}, err
}

// inProject returns the caller as which an administrator acts in a project; "" is the caller's own.
func inProject(rd state.Reader, caller policy.Caller, id string) (policy.Caller, error) {
	if id == "" || id == string(caller.ProjectID) {
		return caller, nil
	}
	if !caller.IsAdmin() {
		return caller, structs.Errorf(structs.KindForbidden, "only an administrator may restore into another project")
	}
	p := identities.GetProject(rd, structs.ProjectID(id))
	if p == nil {
		return caller, invalid("cannot restore into project %.80q (want one of this cluster's Identity service, or a "+
			"token for it)", id)
	}
	caller.ProjectID, caller.ProjectDomain = p.ID, p.DomainID
	return caller, nil
}

// chooseProject makes an administrator act in the project that the request names.
func (c *copier) chooseProject() error {
	caller, err := inProject(c.rd, c.caller, c.req.ProjectID)
	if err == nil && caller.ProjectID != c.caller.ProjectID && c.computing.External() {
		return invalid("cannot restore into another project while a service is external (want a token for it)")
	}
	c.caller = caller
	return err
}

func (c *copier) chooseFlavor() error {
	old := &c.manifest.Instance.Flavor
	c.spec.FlavorID = c.req.FlavorID
	if c.spec.FlavorID != "" {
		return nil
	}
	// An id such as "1" may stand for another size in another cloud.
	for _, same := range []func(*instances.Flavor) bool{
		func(f *instances.Flavor) bool { return string(f.ID) == old.ID },
		func(f *instances.Flavor) bool { return f.Name == old.Name },
	} {
		for f := range instances.Flavors(c.rd) {
			if same(f) && compute.SeesFlavor(c.caller, f) && f.VCPUs == old.VCPUs && f.MemoryMiB == old.MemoryMiB {
				c.spec.FlavorID = string(f.ID)
				return nil
			}
		}
	}
	if c.imported != "" {
		return c.chooseSmallestFlavor()
	}
	return invalid("the project has no flavor %q with %d vCPUs and %d MiB (want another flavor)", old.Name, old.VCPUs,
		old.MemoryMiB)
}

// chooseSmallestFlavor takes the flavor with the least memory, and then the fewest vCPUs, that is large enough.
// Of two such flavors it prefers the one that asks less of a host.
func (c *copier) chooseSmallestFlavor() error {
	old := &c.manifest.Instance.Flavor
	fitting := slices.Collect(state.Where(instances.Flavors(c.rd), func(f *instances.Flavor) bool {
		return compute.SeesFlavor(c.caller, f) && f.VCPUs >= old.VCPUs && f.MemoryMiB >= old.MemoryMiB
	}))
	if len(fitting) == 0 {
		return invalid("the project has no flavor with at least %d vCPUs and %d MiB (want a smaller one, as with "+
			"-flavor)", old.VCPUs, old.MemoryMiB)
	}
	smallest := slices.MinFunc(fitting, func(a, b *instances.Flavor) int {
		return cmp.Or(cmp.Compare(a.MemoryMiB, b.MemoryMiB), cmp.Compare(a.VCPUs, b.VCPUs),
			cmp.Compare(len(a.ExtraSpecs), len(b.ExtraSpecs)), cmp.Compare(a.Name, b.Name))
	})
	c.spec.FlavorID = string(smallest.ID)
	return nil
}

func (c *copier) addVolumes() error {
	if c.req.VolumeType != "" && !c.computing.External() && !hasType(c.rd, c.req.VolumeType) {
		return invalid("the cloud has no volume type %.80q", c.req.VolumeType)
	}
	nextBoot := int64(0)
	for i, d := range c.manifest.Disks {
		// Like a local disk, the volume that replaces it goes with the instance.
		v := cmp.Or(d.Volume, &target.Volume{Name: c.req.Name + "-" + d.Name, DeleteOnTermination: true})
		device := compute.BlockDevice{SourceType: "blank", DestinationType: "volume", Size: gibOf(&d),
			BootIndex: -1, Bus: d.Bus, VolumeName: v.Name, VolumeType: c.req.VolumeType,
			DeleteOnTermination: v.DeleteOnTermination}
		if d.Volume != nil {
			device.VolumeName = fmt.Sprintf("%s-disk%d", c.req.Name, i)
		}
		if d.BootIndex >= 0 { // without gaps, which a detached volume may have left
			device.BootIndex = nextBoot
			nextBoot++
		}
		if d.CDROM {
			device.DeviceType = "cdrom"
		}
		if device.VolumeType == "" && v.Type != "" {
			device.VolumeType = c.volumeType(i, v.Type)
		}
		c.spec.Devices = append(c.spec.Devices, device)
		c.from.Volumes = append(c.from.Volumes, compute.RestoredVolume{Metadata: v.Metadata, Encrypted: d.Encrypted})
	}
	return nil
}

func hasType(rd state.Reader, nameOrID string) bool {
	for t := range volumes.Types(rd) {
		if t.Name == nameOrID || string(t.ID) == nameOrID {
			return true
		}
	}
	return false
}

func (c *copier) volumeType(disk int, name string) string {
	if hasType(c.rd, name) {
		return name
	}
	c.note("Disk %d has the default volume type, because the type %q does not exist.", disk, name)
	return ""
}

func (c *copier) addPorts(ctx context.Context) error {
	unused := maps.Clone(c.req.Networks)
	for _, p := range c.manifest.Ports {
		id := p.NetworkID
		for _, old := range []string{p.NetworkName, p.NetworkID} {
			if replacement, ok := c.req.Networks[old]; ok {
				id = replacement
				delete(unused, old)
			}
		}
		if id == "" {
			continue
		}
		_, err := c.computing.Networks.Network(ctx, c.caller, id)
		if structs.IsKind(err, structs.KindNotFound) || c.isForeign(p, structs.NetworkID(id)) {
			old := cmp.Or(p.NetworkName, p.NetworkID)
			return invalid("the project has no network %s for the interface on %q (want another one, as with "+
				"-network %s=NEW)", id, old, old)
		}
		if err != nil {
			return err
		}
		c.addPort(p, structs.NetworkID(id))
	}
	for _, old := range slices.Sorted(maps.Keys(unused)) {
		return invalid("the machine has no interface on a network %.80q", old)
	}
	return nil
}

// isForeign reports whether a network would connect the new instance to another project, whose networks an
// administrator sees too. A port that the project has had there before may come back.
func (c *copier) isForeign(p target.Port, id structs.NetworkID) bool {
	n, project := networks.GetNetwork(c.rd, id), c.caller.ProjectID
	asBefore := string(id) == p.NetworkID && string(project) == c.manifest.Instance.ProjectID
	return n != nil && !asBefore && !n.External && !networks.NetworkSharing.Allows(c.rd, n, project)
}

func (c *copier) addPort(p target.Port, id structs.NetworkID) {
	request, port := compute.NetworkRequest{NetworkID: string(id)}, compute.RestoredPort{}
	n := networks.GetNetwork(c.rd, id)
	if n == nil {
		c.note("The external Network service chooses the addresses and security groups on network %s.", id)
	} else {
		request.Addresses = c.addresses(p, n)
		port.MAC = c.mac(p, n, request.Addresses != nil)
		request.Addresses = slices.DeleteFunc(request.Addresses, func(ip networks.FixedIP) bool {
			return networks.GetSubnet(c.rd, ip.SubnetID).Automatic() // the address follows from the MAC address
		})
		request.SecurityGroups = c.securityGroups(p, n)
		port.NoGroups = len(request.SecurityGroups) == 0
	}
	c.spec.Networks = append(c.spec.Networks, request)
	c.from.Ports = append(c.from.Ports, port)
}

// addresses returns the old addresses of a port if all are free, and the caller may choose them.
func (c *copier) addresses(p target.Port, n *networks.Network) (ips []networks.FixedIP) {
	for _, ip := range p.FixedIPs {
		subnet := c.freeIn(n, ip)
		if subnet == nil || !c.computing.MayChoose(c.rd, c.caller, "fixed_ips:ip_address", n.ID) {
			c.note("The interface on %q has new addresses, because %s is in use or cannot be chosen.", n.Name,
				ip.Address)
			return nil
		}
		ips = append(ips, networks.FixedIP{SubnetID: subnet.ID, Address: ip.Address})
	}
	return ips
}

// mac returns the old MAC address of a port if it is free and the caller may choose it, or else "". A restored
// port gets it only with its old addresses, because it is otherwise a copy beside the original.
func (c *copier) mac(p target.Port, n *networks.Network, hasOldAddresses bool) string {
	if p.MAC == "" || (c.imported == "" && !hasOldAddresses) {
		return ""
	}
	free := !slices.ContainsFunc(c.from.Ports, func(other compute.RestoredPort) bool { return other.MAC == p.MAC })
	for range networks.PortsWithMAC(c.rd, p.MAC) {
		free = false
	}
	if free && c.computing.MayChoose(c.rd, c.caller, "mac_address", n.ID) {
		return p.MAC
	}
	c.note("The interface on %q has a new MAC address, because %s is in use or cannot be chosen.", n.Name, p.MAC)
	return ""
}

// freeIn returns the subnet of a network in which an address is free, or nil.
func (c *copier) freeIn(n *networks.Network, ip target.FixedIP) *networks.Subnet {
	for s := range networks.NetworkSubnets(c.rd, n.ID) {
		taken := networks.AddressOwner(c.rd, s.ID, ip.Address) != nil ||
			networks.AddressHolder(c.rd, s.ID, ip.Address) != ""
		if s.CIDR.Contains(ip.Address) && !taken && ip.Address != s.Gateway {
			return s
		}
	}
	return nil
}

// securityGroups returns the ids of the groups that the project has. A missing group closes ports, and none takes
// its place.
func (c *copier) securityGroups(p target.Port, n *networks.Network) (ids []string) {
	if n.NoSecurity {
		return nil
	}
	if !p.PortSecurity {
		c.note("The interface on %q has port security and no security group; the old one had neither.", n.Name)
	}
	own := slices.Collect(networks.ProjectSecurityGroups(c.rd, c.caller.ProjectID))
	for _, old := range p.SecurityGroups {
		g := networks.GetSecurityGroup(c.rd, structs.SecurityGroupID(old.ID))
		otherName := func(g *networks.SecurityGroup) bool { return g.Name != old.Name }
		named := slices.DeleteFunc(slices.Clone(own), otherName)
		switch {
		case g != nil && networks.GroupSharing.Allows(c.rd, g, c.caller.ProjectID):
			ids = append(ids, old.ID)
		case len(named) == 1:
			ids = append(ids, string(named[0].ID))
		case old.Name == "default": // it is made at its first use
			ids = append(ids, old.Name)
		default:
			c.note("The interface on %q lacks the security group %q, which the project does not have.", n.Name,
				old.Name)
		}
	}
	return ids
}

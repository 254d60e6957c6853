package job

import (
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/compute"
)

// instanceOf returns the instance of a slot, with new ports and volumes.
func instanceOf(g *jobs.Group, slot *jobs.Slot) compute.CreateSpec {
	t, name := &g.Template, slot.Name()
	fill := func(text string) string {
		if !strings.Contains(text, "{{") {
			return text
		}
		return strings.NewReplacer("{{slot.index}}", strconv.Itoa(slot.Index), "{{slot.name}}", name,
			"{{job.name}}", slot.Job).Replace(text)
	}
	spec := compute.CreateSpec{Name: name, FlavorID: string(t.FlavorID), ImageID: string(t.ImageID),
		KeyName: t.KeyName, PublicKey: t.PublicKey, UserData: []byte(fill(t.UserData)), Tags: t.Tags,
		ConfigDrive: t.ConfigDrive, Metadata: map[string]string{}, Hints: map[string]any{}, Multiattach: true}
	spec.AnyZone = choosesZones(&g.Placement)
	for key, value := range t.Metadata {
		spec.Metadata[key] = fill(value)
	}
	for key, value := range t.Hints {
		spec.Hints[key] = value
	}
	for _, v := range g.Volumes {
		spec.Devices = append(spec.Devices, compute.BlockDevice{SourceType: "blank", DestinationType: "volume",
			BootIndex: -1, Size: v.SizeGiB, VolumeType: string(v.TypeID), Tag: v.Name, VolumeName: name + "-" + v.Name})
	}
	if t.RootGiB > 0 {
		spec.Devices = append(spec.Devices, compute.BlockDevice{SourceType: "image", DestinationType: "volume",
			UUID: spec.ImageID, Size: t.RootGiB, DeleteOnTermination: true})
		spec.ImageID = ""
	}
	for _, n := range g.Networks {
		spec.Networks = append(spec.Networks, compute.NetworkRequest{NetworkID: string(n.ID),
			SecurityGroups: n.SecurityGroups, FixedIP: addressOf(&n, slot.Index)})
	}
	return spec
}

// contentOf returns what a group makes the guest of a slot from.
func contentOf(g *jobs.Group, slot *jobs.Slot) instances.GuestContent {
	return g.Template.Content(instanceOf(g, slot).UserData)
}

// addressOf returns the address that the file gives to a slot, or "" for any.
func addressOf(n *jobs.Network, index int) string {
	if index < len(n.Addresses) {
		return n.Addresses[index]
	}
	return ""
}

// filling returns the instance of a slot for Create, with the ports and volumes that the slot still has.
func filling(rd state.Reader, g *jobs.Group, slot *jobs.Slot) compute.CreateSpec {
	spec, free := instanceOf(g, slot), slices.Clone(slot.Ports)
	for i := range g.Networks {
		suits := func(id structs.PortID) bool { return portSuits(networks.GetPort(rd, id), &g.Networks[i], slot.Index) }
		if n := slices.IndexFunc(free, suits); n >= 0 {
			spec.Networks[i] = compute.NetworkRequest{PortID: string(free[n])}
			free = slices.Delete(free, n, n+1)
		}
	}
	for i, v := range g.Volumes {
		if id := slot.Volume(v.Name); id != "" {
			spec.Devices[i] = compute.BlockDevice{SourceType: "volume", UUID: string(id), BootIndex: -1, Tag: v.Name}
		}
	}
	if run := jobs.GetRun(rd, slot.Key, slot.Run); run != nil {
		maps.Copy(spec.Metadata, run.Parameters)
		spec.Files = payloadFiles(run.Payload)
	}
	return spec
}

func payloadFiles(payload []byte) []instances.InjectedFile {
	if len(payload) == 0 {
		return nil
	}
	return []instances.InjectedFile{{Path: jobs.PayloadPath, Contents: payload}}
}

// portSuits reports whether a port, which may be nil, has the network and the address of a slot.
func portSuits(p *networks.Port, n *jobs.Network, index int) bool {
	want, err := netip.ParseAddr(addressOf(n, index))
	return p != nil && !p.Deleted && p.NetworkID == n.ID &&
		(err != nil || slices.ContainsFunc(p.FixedIPs, func(ip networks.FixedIP) bool { return ip.Address == want }))
}

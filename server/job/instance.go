package job

import (
	"strconv"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/server/compute"
)

// instanceOf returns the instance of a slot, with new ports.
func instanceOf(g *jobs.Group, slot *jobs.Slot) compute.CreateSpec {
	t := &g.Template
	fill := strings.NewReplacer("{{slot.index}}", strconv.Itoa(slot.Index), "{{slot.name}}", slot.Name(),
		"{{job.name}}", slot.Job).Replace
	spec := compute.CreateSpec{Name: slot.Name(), FlavorID: string(t.FlavorID), ImageID: string(t.ImageID),
		KeyName: t.KeyName, PublicKey: t.PublicKey, UserData: []byte(fill(t.UserData)), Tags: t.Tags,
		ConfigDrive: t.ConfigDrive, Metadata: map[string]string{}, Hints: map[string]any{}}
	for key, value := range t.Metadata {
		spec.Metadata[key] = fill(value)
	}
	for key, value := range t.Hints {
		spec.Hints[key] = value
	}
	if t.RootGiB > 0 {
		spec.Devices = []compute.BlockDevice{{SourceType: "image", DestinationType: "volume", UUID: spec.ImageID,
			Size: t.RootGiB, DeleteOnTermination: true}}
		spec.ImageID = ""
	}
	for _, n := range g.Networks {
		spec.Networks = append(spec.Networks,
			compute.NetworkRequest{NetworkID: string(n.ID), SecurityGroups: n.SecurityGroups})
	}
	return spec
}

// filling returns the instance of a slot for Create, with the ports that the slot still has.
func filling(rd state.Reader, v *jobs.Version, slot *jobs.Slot) compute.CreateSpec {
	spec := instanceOf(v.Group(slot.Group), slot)
	spec.Slot = new(slot.Ref())
	spec.Slot.Version = v.Number
	for i, id := range slot.Ports {
		if i < len(spec.Networks) && networks.GetPort(rd, id) != nil {
			spec.Networks[i] = compute.NetworkRequest{PortID: string(id)}
		}
	}
	return spec
}

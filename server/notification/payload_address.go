package notification

import (
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// addresses returns an IpPayload for each fixed address of an instance. op may be nil. As in Nova,
// an interface counts from the end of its attachment.
func (c *translation) addresses(ins *instances.Instance, op *instances.Operation) []any {
	all := []any{}
	add := func(id structs.PortID, mac, label string, ips []networks.FixedIP) {
		if op != nil && op.Kind == instances.OpAttachInterface && op.Args.PortID == id &&
			op.Status != instances.OpSucceeded {
			return
		}
		for _, ip := range ips {
			version := 6
			if ip.Address.Is4() {
				version = 4
			}
			all = append(all, object("IpPayload", "1.0", map[string]any{"label": label, "mac": mac,
				"meta": map[string]any{}, "port_uuid": string(id), "version": version,
				"address": ip.Address.String(), "device_name": networks.DeviceName(id)}))
		}
	}
	for _, p := range c.ports(ins) {
		label := ""
		if n := networks.GetNetwork(c.reader, p.NetworkID); n != nil {
			label = n.Name
		}
		add(p.ID, p.MAC, label, p.FixedIPs)
	}
	for _, p := range networks.ExternalPorts(c.reader, ins.ID) {
		add(p.ID, p.MAC, p.Network, p.FixedIPs)
	}
	return all
}

// ports returns the ports of an instance. If the commit ends its deletion, only the commit has them.
func (c *translation) ports(ins *instances.Instance) []*networks.Port {
	ports := networks.DevicePorts(c.reader, string(ins.ID))
	if len(ports) > 0 || ins.Task != instances.TaskDeleting {
		return ports
	}
	for i := range c.commit {
		p, ok := c.commit[i].Before.(*networks.Port)
		if ok && p.DeviceID == string(ins.ID) &&
			!slices.ContainsFunc(ports, func(o *networks.Port) bool { return o.ID == p.ID }) {
			ports = append(ports, p)
		}
	}
	return ports
}

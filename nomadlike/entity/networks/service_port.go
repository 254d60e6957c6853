package networks

import (
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// ServicePortID returns the id of the port of a network's DHCP, DNS and metadata service. Every
// host of the network answers at its addresses.
func ServicePortID(n structs.NetworkID) structs.PortID {
	return structs.PortID(derivedID(string(n), "dhcp"))
}

// updateServicePort gives the service port an address in each subnet with DHCP. It creates and
// removes the port as needed. A subnet without a free address gets none.
func updateServicePort(tx *state.Txn, n *Network, now structs.Time) {
	id := ServicePortID(n.ID)
	old := GetPort(tx, id)
	p := &Port{ID: id, NetworkID: n.ID, DeviceID: "dhcp-" + string(n.ID), DeviceOwner: OwnerDHCP,
		Status: PortActive, NoSecurity: true}
	p.ProjectID = n.ProjectID
	if old != nil {
		p = old.Copy()
	}
	var had []FixedIP
	had, p.FixedIPs = p.FixedIPs, nil
	for _, s := range SubnetsOf(tx, n.ID) {
		i := slices.IndexFunc(had, func(ip FixedIP) bool { return ip.SubnetID == s.ID })
		switch {
		case s.NoDHCP && i >= 0:
			release(tx, s, had[i].Address)
		case s.NoDHCP:
		case i >= 0:
			p.FixedIPs = append(p.FixedIPs, had[i])
		default:
			if a, ok := takeAddress(tx, s, 0); ok {
				p.FixedIPs = append(p.FixedIPs, FixedIP{s.ID, a})
			}
		}
	}
	switch {
	case len(p.FixedIPs) == 0 && old != nil:
		deletePort(tx, p)
	case len(p.FixedIPs) == 0:
	case old == nil:
		if chooseMAC(tx, p) != nil {
			return
		}
		p.created(now)
		addUsage(tx, p.ProjectID, QuotaPort, 1)
		portTable.Put(tx, p)
	default:
		p.changed(now)
		portTable.Put(tx, p)
	}
}

// renewServicePort replaces a service port that a user has deleted, because its subnets still need
// one. It keeps the addresses, which guests have in their leases.
func renewServicePort(tx *state.Txn, old *Port, now structs.Time) {
	p := old.Copy()
	p.Resource = Resource{ProjectID: old.ProjectID}
	p.created(now)
	portTable.Put(tx, p)
}

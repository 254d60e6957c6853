package networks

import (
	"iter"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// NetworkSharing says which projects may have ports on a network.
var NetworkSharing = newSharing("network", networkTable, func(n *Network) structs.NetworkID { return n.ID },
	func(n *Network) *bool { return &n.Shared },
	func(r state.Reader, n *Network) iter.Seq[structs.ProjectID] { return projectsOf(NetworkPorts(r, n.ID)) })

// ExternalSharing says which projects may have gateways and floating IPs on a network. A network is external while
// it has such a share or such a user.
var ExternalSharing = func() *Sharing[Network] {
	s := newSharing("network", networkTable, func(n *Network) structs.NetworkID { return n.ID }, nil, externalUsers)
	s.action = AccessExternal
	s.open = func(n *Network) bool { return n.External && !n.Restricted }
	s.setOpen = func(r state.Reader, n *Network, open bool) {
		n.External = open || shareTable.First(r, "object", string(n.ID), AccessExternal) != nil ||
			hasPort(r, n.ID, (*Port).leadsOut)
		n.Restricted, n.IsDefault = n.External && !open, n.External && n.IsDefault
	}
	return s
}()

// leadsOut reports whether the port is a gateway or a floating IP.
func (p *Port) leadsOut() bool {
	return p.DeviceOwner == OwnerRouterGateway || p.DeviceOwner == OwnerFloatingIP
}

func externalUsers(r state.Reader, n *Network) iter.Seq[structs.ProjectID] {
	return func(yield func(structs.ProjectID) bool) {
		for p := range state.Where(NetworkPorts(r, n.ID), (*Port).leadsOut) {
			v, f := GetRouter(r, structs.RouterID(p.DeviceID)), GetFloatingIP(r, structs.FloatingIPID(p.DeviceID))
			if v != nil && !yield(v.ProjectID) || f != nil && !yield(f.ProjectID) {
				return
			}
		}
	}
}

// ExternalFor reports whether a project may have gateways and floating IPs on a network, which may be nil.
func ExternalFor(r state.Reader, n *Network, p structs.ProjectID) bool {
	return n != nil && n.External && ExternalSharing.Allows(r, n, p)
}

// ExternalNetworks iterates over the networks that are ExternalFor a project.
func ExternalNetworks(r state.Reader, p structs.ProjectID) iter.Seq[*Network] {
	return state.Where(PublicNetworks(r), func(n *Network) bool { return ExternalFor(r, n, p) })
}

// ForeignNetworks iterates over the networks that are shared with a project in either way. It may repeat them.
func ForeignNetworks(r state.Reader, p structs.ProjectID) iter.Seq[*Network] {
	return chain(NetworkSharing.To(r, p), ExternalSharing.To(r, p))
}

// Unsolicited reports whether a project may use a network, which may be nil, only by a share that no administrator
// has made. Any project can make such a share, so the network must not be chosen for the project by default.
func Unsolicited(r state.Reader, n *Network, p structs.ProjectID) bool {
	return n != nil && !ExternalFor(r, n, p) && NetworkSharing.Unsolicited(r, n, p)
}

// Entitled reports whether the project of a port may use the network, groups and QoS policy that the port has and
// old has not. old is empty for a new port.
func Entitled(r state.Reader, old, p *Port) bool {
	for _, id := range p.Groups {
		if !slices.Contains(old.Groups, id) && !GroupSharing.Allows(r, GetSecurityGroup(r, id), p.ProjectID) {
			return false
		}
	}
	return (old.NetworkID == p.NetworkID || NetworkSharing.Allows(r, GetNetwork(r, p.NetworkID), p.ProjectID)) &&
		(p.QoSPolicyID == "" || p.QoSPolicyID == old.QoSPolicyID ||
			QoSSharing.Allows(r, GetQoSPolicy(r, p.QoSPolicyID), p.ProjectID))
}

// shareEnded returns the error for a request whose project has lost an access since the proposer has checked it.
// Requests say that there was such an access, because administrators need none.
func shareEnded(p structs.ProjectID) error {
	return errorf(ReasonShareEnded, "An object of the request is no longer shared with project %s.", p)
}

// reopenNetwork makes the shares of a network that is being replaced follow its attributes.
func reopenNetwork(tx *state.Txn, old, n *Network) error {
	if old.External && !n.External {
		dropShares(tx, "object", string(n.ID), AccessExternal)
	} else if err := ExternalSharing.reopened(tx, old, n); err != nil {
		return err
	}
	return NetworkSharing.reopened(tx, old, n)
}

// GroupSharing says which projects may put ports into a security group, and name it in rules.
var GroupSharing = newSharing("security_group", groupTable,
	func(g *SecurityGroup) structs.SecurityGroupID { return g.ID }, nil,
	func(r state.Reader, g *SecurityGroup) iter.Seq[structs.ProjectID] {
		return chain(projectsOf(GroupPorts(r, g.ID)), projectsOf(ruleTable.Scan(r, "remote", string(g.ID))))
	})

// AddressGroupSharing says which projects may name an address group in rules.
var AddressGroupSharing = newSharing("address_group", addressGroupTable,
	func(g *AddressGroup) structs.AddressGroupID { return g.ID }, nil,
	func(r state.Reader, g *AddressGroup) iter.Seq[structs.ProjectID] {
		return projectsOf(ruleTable.Scan(r, "address_group", string(g.ID)))
	})

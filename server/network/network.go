package network

import (
	"context"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// The smallest MTUs of a network and of one with IPv6 subnets.
const (
	minMTU   = 68
	minMTUv6 = 1280
)

// tunnelOverhead is what VXLAN over IPv4 adds to each frame.
const tunnelOverhead = 50

func (s *Service) networkKind() kind[structs.NetworkID, networks.Network, networks.Network] {
	same := func(n *networks.Network) *networks.Network { return n }
	return kind[structs.NetworkID, networks.Network, networks.Network]{
		name: "network", quota: networks.QuotaNetwork,
		get: networks.GetNetwork, all: networks.Networks, owned: networks.ProjectNetworks,
		foreign: networks.ForeignNetworks,
		missing: func(id structs.NetworkID) error {
			return notFound(networks.ReasonNetworkNotFound, "Network %s could not be found.", id)
		},
		id:     func(n *networks.Network) *structs.NetworkID { return &n.ID },
		record: same,
		spec:   func(n *networks.Network) *networks.Network { c := *n; return &c },
		object: func(rd state.Reader, n *networks.Network) policy.Object { return &networkObject{rd: rd, network: n} },
		check:  s.checkNetwork,
		create: func(ctx context.Context, list []networks.Network, at structs.Time) ([]*networks.Network, error) {
			return networks.NetworkCreate.Propose(ctx, s.core, &networks.NetworkCreateRequest{Networks: list,
				VLANs: s.vlansFor(list...), Borrowed: borrowedIn(ctx), Now: at})
		},
		update: func(ctx context.Context, n *networks.Network, at structs.Time) (*networks.Network, error) {
			return networks.NetworkUpdate.Propose(ctx, s.core, &networks.NetworkUpdateRequest{Network: *n,
				Borrowed: borrowedIn(ctx), Now: at})
		},
		remove: func(ctx context.Context, _ policy.Caller, id structs.NetworkID, ifIndex uint64) error {
			_, err := networks.NetworkDelete.Propose(ctx, s.core, &networks.NetworkDeleteRequest{ID: id,
				IfIndex: ifIndex})
			return err
		},
	}
}

// networkObject is a network as policy rules see it, or a subnet or port with its network.
type networkObject struct {
	rd      state.Reader
	network *networks.Network // nil if it does not exist
	port    *networks.Port    // nil for a network or subnet
}

// PolicyAttribute implements policy.Object.
func (o *networkObject) PolicyAttribute(name string) (value string, present bool) {
	if name == "port:device_owner" && o.port != nil {
		return o.port.DeviceOwner, true
	}
	if name == "network:project_id" && o.network != nil {
		return string(o.network.ProjectID), true
	}
	return "", false
}

// PolicyFieldFor implements policy.Relative.
func (o *networkObject) PolicyFieldFor(name string, p structs.ProjectID) (value string, present bool) {
	switch name {
	case "networks:shared", "subnets:shared":
		return policy.Flag(networks.NetworkSharing.With(o.rd, o.network, p)), o.network != nil
	case "networks:router:external", "subnets:router:external":
		return policy.Flag(networks.ExternalFor(o.rd, o.network, p)), o.network != nil
	}
	return "", false
}

// visibleNetwork returns an error if the caller may not see the network of a new subnet or port.
func (s *Service) visibleNetwork(rd state.Reader, caller policy.Caller, id structs.NetworkID) error {
	_, err := s.Networks.find(rd, caller, id)
	return err
}

// checkNetwork validates a network, and chooses its type and MTU if the request does not.
func (s *Service) checkNetwork(rd state.Reader, _ policy.Caller, old, n *networks.Network, given Given) error {
	n.Restricted = n.Restricted && n.External
	if given.Has("segments") && slices.ContainsFunc(given,
		func(a string) bool { return strings.HasPrefix(a, "provider:") }) {
		return invalidInput("segments and provider attributes cannot both be set")
	}
	if err := checkDefaultNetwork(n, given); err != nil {
		return err
	}
	if err := checkZones(rd, n.ZoneHints); err != nil {
		return err
	}
	if old == nil {
		if err := s.checkSegment(n); err != nil {
			return err
		}
	} else if n.Type != old.Type || n.PhysicalNetwork != old.PhysicalNetwork || n.SegmentationID != old.SegmentationID {
		return invalidInput("the provider attributes of network %s cannot be changed: create another network", n.ID)
	}
	if old != nil && n.MTU == old.MTU {
		return nil
	}
	return s.checkMTU(rd, n)
}

// checkSegment validates the type of a new network and its segment.
func (s *Service) checkSegment(n *networks.Network) error {
	if n.Type == "" {
		if n.PhysicalNetwork != "" || n.SegmentationID != 0 {
			return invalidInput("network_type required")
		}
		n.Type = networks.TypeVXLAN
	}
	physical := n.Type == networks.TypeFlat || n.Type == networks.TypeVLAN
	switch {
	case len(s.vlansFor(*n)) > 0: // the command chooses the tag
	case physical && n.PhysicalNetwork == "":
		return invalidInput("physical_network required for %s provider network", n.Type)
	case !physical && n.PhysicalNetwork != "":
		return invalidInput("provider:physical_network specified for %s network", n.Type)
	case n.Type == networks.TypeVLAN && n.SegmentationID == 0:
		return invalidInput("segmentation_id required, because server.network.vlan_ranges has no range for %s",
			n.PhysicalNetwork)
	case n.Type == networks.TypeVLAN && (n.SegmentationID < 1 || n.SegmentationID > 4094):
		return invalidInput("segmentation_id %d is out of range (want 1 to 4094)", n.SegmentationID)
	case n.Type == networks.TypeVXLAN && (n.SegmentationID < 0 || n.SegmentationID >= 1<<24):
		return invalidInput("segmentation_id %d is out of range (want 1 to 16777215)", n.SegmentationID)
	case (n.Type == networks.TypeFlat || n.Type == networks.TypeLocal) && n.SegmentationID != 0:
		return invalidInput("provider:segmentation_id specified for %s network", n.Type)
	}
	return nil
}

// vlansFor returns the ranges from which any of the new networks may take its tag.
func (s *Service) vlansFor(list ...networks.Network) (ranges []networks.VLANRange) {
	for _, v := range s.opts.VLANs {
		if slices.ContainsFunc(list, func(n networks.Network) bool { return v.Serves(&n) }) {
			ranges = append(ranges, v)
		}
	}
	return ranges
}

// checkMTU validates the MTU of a network. 0 becomes the largest that its type allows.
func (s *Service) checkMTU(rd state.Reader, n *networks.Network) error {
	most := s.opts.MTU
	if n.Type == networks.TypeVXLAN {
		most -= tunnelOverhead
	}
	switch {
	case n.MTU == 0:
		n.MTU = most
	case n.MTU < minMTU || n.MTU > most:
		return invalidInput("MTU %d is out of range (want %d to %d)", n.MTU, minMTU, most)
	}
	if n.MTU >= minMTUv6 {
		return nil
	}
	for subnet := range networks.NetworkSubnets(rd, n.ID) {
		if subnet.IPVersion() == 6 {
			return smallMTU(n, subnet.CIDR)
		}
	}
	return nil
}

func smallMTU(n *networks.Network, subnet any) error {
	return conflict("NetworkMTUSubnetConflict", "MTU of %s is not valid, subnet requires a minimum of %d: %d is too "+
		"small for IPv6 subnet %s", n.ID, minMTUv6, n.MTU, subnet)
}

// checkZones returns an error if an availability zone does not exist.
func checkZones(rd state.Reader, names []string) error {
	if len(names) == 0 {
		return nil
	}
	zones := Zones(rd)
	for _, name := range names {
		if _, ok := zones[name]; !ok {
			return notFound("AvailabilityZoneNotFound", "AvailabilityZone %s could not be found.", name)
		}
	}
	return nil
}

// Zones returns the availability zones of the hosts, and whether a host in them is up.
func Zones(rd state.Reader) map[string]bool {
	zones := map[string]bool{}
	for h := range instances.Hosts(rd) {
		zones[h.Zone] = zones[h.Zone] || h.Status == instances.HostUp
	}
	return zones
}

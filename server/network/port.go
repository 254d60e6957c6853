package network

import (
	"cmp"
	"context"
	"iter"
	"net/netip"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// maxAddressPairs limits the allowed address pairs of a port, as in Neutron.
const maxAddressPairs = 10

// Limits of the addresses of a port. The quota counts ports, so without the second limit a few
// ports could empty the pool of a shared network.
const (
	maxFixedIPs       = 100
	maxSharedFixedIPs = 5 // on the network of another project
)

// ownServices is the beginning of the device owners of ports that serve a network.
const ownServices = "network:"

func (s *Service) portKind() kind[structs.PortID, networks.Port, networks.PortSpec] {
	return kind[structs.PortID, networks.Port, networks.PortSpec]{
		name: "port", quota: networks.QuotaPort,
		get: networks.GetPort, all: networks.Ports, owned: networks.ProjectPorts, foreign: foreignPorts,
		from: networks.PortsFrom, search: searchPorts,
		indexes: []index[networks.Port]{
			{"device_id", func(rd state.Reader, id string) iter.Seq[*networks.Port] {
				return slices.Values(networks.DevicePorts(rd, id))
			}},
			{"network_id", func(rd state.Reader, id string) iter.Seq[*networks.Port] {
				return networks.NetworkPorts(rd, structs.NetworkID(id))
			}},
			{"security_groups", func(rd state.Reader, id string) iter.Seq[*networks.Port] {
				return networks.GroupPorts(rd, structs.SecurityGroupID(id))
			}},
		},
		missing: func(id structs.PortID) error {
			return notFound(networks.ReasonPortNotFound, "Port %s could not be found.", id)
		},
		deleted: func(p *networks.Port) bool { return p.Deleted },
		id:      func(p *networks.Port) *structs.PortID { return &p.ID },
		record:  func(p *networks.PortSpec) *networks.Port { return &p.Port },
		spec:    func(p *networks.Port) *networks.PortSpec { return &networks.PortSpec{Port: *p.Copy()} },
		object: func(rd state.Reader, p *networks.Port) policy.Object {
			return &networkObject{rd: rd, network: networks.GetNetwork(rd, p.NetworkID), port: p}
		},
		parent: s.checkPortNetwork,
		check:  s.checkPort,
		inUse: func(rd state.Reader, caller policy.Caller, p *networks.Port) error {
			for f := range networks.PortFloatingIPs(rd, p.ID) {
				if !s.FloatingIPs.Shows(rd, caller, f) {
					return conflict("FipAssociated", "Unable to complete the operation on port %s because the port "+
						"still has an associated floating IP of another project. Ask an administrator.", p.ID)
				}
			}
			return nil
		},
		create: func(ctx context.Context, list []networks.PortSpec, at structs.Time) ([]*networks.Port, error) {
			return networks.PortCreate.Propose(ctx, s.core, &networks.PortCreateRequest{Ports: list, Now: at})
		},
		update: func(ctx context.Context, p *networks.PortSpec, at structs.Time) (*networks.Port, error) {
			return networks.PortUpdate.Propose(ctx, s.core,
				&networks.PortUpdateRequest{Port: p.Port, Entitled: p.Entitled, Now: at})
		},
		remove: func(ctx context.Context, caller policy.Caller, id structs.PortID, ifIndex uint64) error {
			_, err := commands.InstancePortDelete.Propose(ctx, s.core, &instances.InstancePortDeleteRequest{
				PortDeleteRequest: networks.PortDeleteRequest{ID: id, IfIndex: ifIndex, Now: now()},
				UserID:            caller.UserID})
			return err
		},
	}
}

// searchPorts finds ports by their addresses. An address is unique only in its network or subnet, so it takes
// one lookup for each of these.
func searchPorts(rd state.Reader, equal map[string][]string) iter.Seq[*networks.Port] {
	id := func(p *networks.Port) structs.PortID { return p.ID }
	if macs := equal["mac_address"]; macs != nil {
		return each(macs, func(mac string) iter.Seq[*networks.Port] {
			return networks.PortsWithMAC(rd, strings.ToLower(mac))
		}, id)
	}
	fixed := map[string][]string{} // a port must match one value of each key
	for _, filter := range equal["fixed_ips"] {
		key, value, _ := strings.Cut(filter, "=")
		fixed[key] = append(fixed[key], value)
	}
	if addresses := fixed["ip_address"]; addresses != nil {
		return each(addresses, func(text string) iter.Seq[*networks.Port] {
			a, _ := netip.ParseAddr(text) // no subnet contains an invalid address
			return networks.PortsWithAddress(rd, a)
		}, id)
	}
	if subnets := fixed["subnet_id"]; subnets != nil {
		return each(subnets, func(s string) iter.Seq[*networks.Port] {
			return networks.SubnetPorts(rd, structs.SubnetID(s))
		}, id)
	}
	return nil
}

// foreignPorts iterates over the ports of other projects on the networks of a project.
func foreignPorts(rd state.Reader, project structs.ProjectID) iter.Seq[*networks.Port] {
	return func(yield func(*networks.Port) bool) {
		for n := range networks.ProjectNetworks(rd, project) {
			for p := range networks.NetworkPorts(rd, n.ID) {
				if p.ProjectID != project && !yield(p) {
					return
				}
			}
		}
	}
}

// checkPortNetwork refuses a new port on a network that the caller may not see. An external network
// is visible to its users, but they connect to it directly only if it is shared, too.
func (s *Service) checkPortNetwork(rd state.Reader, caller policy.Caller, p *networks.Port) error {
	n, err := s.Networks.find(rd, caller, p.NetworkID)
	if err != nil {
		return err
	}
	if n.External && !networks.NetworkSharing.Allows(rd, n, caller.ProjectID) && !anyProject(caller) {
		e := structs.Errorf(structs.KindForbidden, "Policy create_port does not allow ports on external network %s.",
			n.ID)
		e.Reason = "PolicyNotAuthorized"
		return e
	}
	return nil
}

// maxDHCPOptions limits what each host of the network has to keep.
const maxDHCPOptions = 32

func (s *Service) checkPort(rd state.Reader, caller policy.Caller, old *networks.Port, spec *networks.PortSpec,
	given Given) error {
	p, before := &spec.Port, cmp.Or(old, &networks.Port{})
	if err := checkDeviceChange(rd, caller, before, p); err != nil {
		return err
	}
	if before.DeviceID != "" && before.Binding.Bound() && before.VNICType != p.VNICType {
		return conflict(networks.ReasonPortInUse, "Unable to complete operation on port %s for network %s. Port "+
			"already has an attached device %s.", p.ID, p.NetworkID, before.DeviceID)
	}
	if err := checkPortName(rd, caller, before, p); err != nil {
		return err
	}
	if err := checkPortLists(rd, caller, before, p); err != nil {
		return err
	}
	if given.Has("binding:host_id") {
		p.Binding.HostID = ""
		if h := instances.HostByName(rd, p.Binding.Host); h != nil {
			p.Binding.HostID = h.ID
		}
	}
	if old == nil && !given.Has("port_security_enabled") {
		p.NoSecurity = networks.GetNetwork(rd, p.NetworkID).NoSecurity || strings.HasPrefix(p.DeviceOwner, ownServices)
	}
	spec.DefaultGroup = spec.DefaultGroup && !p.NoSecurity
	if err := checkPortSecurity(old, p); err != nil {
		return err
	}
	for _, id := range p.Groups {
		if old == nil || !slices.Contains(old.Groups, id) {
			if _, err := s.SecurityGroups.find(rd, caller, id); err != nil {
				return err
			}
		}
	}
	spec.Entitled = networks.Entitled(rd, before, p)
	p.AddressPairs = keepNotMember(before.AddressPairs, p.AddressPairs)
	return checkAddressPairs(p)
}

// keepNotMember returns pairs with the NotMember of the old ones. Clients of the Network API do not see it, and send
// all pairs to add one.
func keepNotMember(old, pairs []networks.AddressPair) []networks.AddressPair {
	pairs = slices.Clone(pairs)
	for i, pair := range pairs {
		pairs[i].NotMember = pair.NotMember ||
			slices.ContainsFunc(old, func(o networks.AddressPair) bool {
				return o.NotMember && o.Prefix == pair.Prefix
			})
	}
	return pairs
}

// checkPortLists bounds the lists of a port. SLAAC subnets may give it more addresses than a request
// can.
func checkPortLists(rd state.Reader, caller policy.Caller, old, p *networks.Port) error {
	most := maxFixedIPs
	if networks.GetNetwork(rd, p.NetworkID).ProjectID != caller.ProjectID && !anyProject(caller) {
		most = maxSharedFixedIPs
	}
	switch {
	case len(p.FixedIPs) > max(most, len(old.FixedIPs)):
		return invalidInput("%d fixed_ips are too many (want at most %d)", len(p.FixedIPs), most)
	case len(p.DHCPOptions) > maxDHCPOptions:
		return invalidInput("%d extra_dhcp_opts are too many (want at most %d)", len(p.DHCPOptions), maxDHCPOptions)
	}
	return CheckTags(p.Tags)
}

// checkDeviceChange leaves it to Compute and to routers to connect and disconnect their ports. A
// port with the id of an instance is an interface of its guest, and may read its metadata.
func checkDeviceChange(rd state.Reader, caller policy.Caller, old, p *networks.Port) error {
	if old.DeviceID == p.DeviceID && old.DeviceOwner == p.DeviceOwner {
		return nil
	}
	project := deviceProject(rd, p.DeviceID)
	switch {
	case p.ServesDevice():
		return invalidInput("device_owner %s is reserved: add an interface to a router instead", p.DeviceOwner)
	case old.Managed() || deviceProject(rd, old.DeviceID) != "":
		return conflict(networks.ReasonPortInUse, "Unable to complete operation on port %s for network %s. Port "+
			"already has an attached device %s. Remove it from that %s.", p.ID, p.NetworkID, old.DeviceID,
			old.DeviceOwner)
	case p.DeviceOwner == networks.OwnerDHCP && !anyProject(caller):
		return invalidInput("device_owner %s is reserved: set enable_dhcp on a subnet instead", p.DeviceOwner)
	case project == "":
		return nil
	case project != p.ProjectID:
		return conflict("DeviceIDNotOwnedByTenant",
			"The following device_id %s is not owned by your project or matches another project router.", p.DeviceID)
	}
	return invalidInput("device_id %s is an instance or a router: add the port there as an interface", p.DeviceID)
}

// deviceProject returns the project of the instance or router with an id, or "" if there is none.
func deviceProject(rd state.Reader, id string) structs.ProjectID {
	if ins := instances.GetInstance(rd, structs.InstanceID(id)); ins != nil && !ins.Deleted() {
		return ins.ProjectID
	}
	if v := networks.GetRouter(rd, structs.RouterID(id)); v != nil {
		return v.ProjectID
	}
	return ""
}

// checkPortSecurity refuses security groups and address pairs on a port without port security.
func checkPortSecurity(old, p *networks.Port) error {
	switch {
	case !p.NoSecurity:
		return nil
	case len(p.Groups) > 0 && old != nil && slices.Equal(old.Groups, p.Groups):
		return conflict("PortSecurityPortHasSecurityGroup", "Port has security group associated. Cannot disable "+
			"port security or IP address until security group is removed.")
	case len(p.Groups) > 0:
		return invalid(networks.ReasonSecurityNeedsAddress, "Port security must be enabled and port must have an IP "+
			"address in order to use security groups.")
	case len(p.AddressPairs) > 0:
		return conflict("AddressPairAndPortSecurityRequired", "Port Security must be enabled in order to have "+
			"allowed address pairs on a port.")
	}
	return nil
}

func checkAddressPairs(p *networks.Port) error {
	if n := len(p.AddressPairs); n > maxAddressPairs {
		return invalid("AllowedAddressPairExhausted", "The number of allowed address pair exceeds the maximum %d.",
			maxAddressPairs)
	}
	seen := map[networks.AddressPair]bool{}
	for _, pair := range p.AddressPairs {
		pair.Text = ""
		if seen[pair] {
			return invalid("DuplicateAddressPairInRequest", "Request contains duplicate address pair: mac_address "+
				"%s ip_address %s.", pair.MAC, pair.Prefix)
		}
		seen[pair] = true
	}
	return nil
}

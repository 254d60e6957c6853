package network

import (
	"context"
	"iter"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

func (s *Service) floatingIPKind() kind[structs.FloatingIPID, networks.FloatingIP, networks.FloatingIPSpec] {
	return kind[structs.FloatingIPID, networks.FloatingIP, networks.FloatingIPSpec]{
		name: "floatingip", quota: networks.QuotaFloatingIP,
		get: networks.GetFloatingIP, all: networks.FloatingIPs, owned: networks.ProjectFloatingIPs,
		indexes: []index[networks.FloatingIP]{
			{"port_id", func(rd state.Reader, id string) iter.Seq[*networks.FloatingIP] {
				return networks.PortFloatingIPs(rd, structs.PortID(id))
			}},
		},
		missing: func(id structs.FloatingIPID) error {
			return notFound(networks.ReasonFloatingIPNotFound, "Floating IP %s could not be found", id)
		},
		id:     func(f *networks.FloatingIP) *structs.FloatingIPID { return &f.ID },
		record: func(f *networks.FloatingIPSpec) *networks.FloatingIP { return &f.FloatingIP },
		spec: func(f *networks.FloatingIP) *networks.FloatingIPSpec {
			return &networks.FloatingIPSpec{FloatingIP: *f}
		},
		parent: func(rd state.Reader, caller policy.Caller, f *networks.FloatingIP) error {
			return s.usableExternal(rd, caller, f.NetworkID)
		},
		check: s.checkFloatingIP,
		inUse: func(rd state.Reader, _ policy.Caller, f *networks.FloatingIP) error {
			for range networks.Forwardings(rd, f.ID) {
				return conflict("FipInUseByPortForwarding", "Floating IP %s in use by Port Forwarding resources. "+
					"Delete those first.", f.ID)
			}
			return nil
		},
		create: func(ctx context.Context, list []networks.FloatingIPSpec,
			at structs.Time) ([]*networks.FloatingIP, error) {
			return networks.FloatingIPCreate.Propose(ctx, s.core, &networks.FloatingIPCreateRequest{FloatingIPs: list,
				Borrowed: borrowedIn(ctx), Now: at})
		},
		update: func(ctx context.Context, f *networks.FloatingIPSpec, at structs.Time) (*networks.FloatingIP, error) {
			return networks.FloatingIPUpdate.Propose(ctx, s.core, &networks.FloatingIPUpdateRequest{
				FloatingIP: f.FloatingIP, Borrowed: borrowedIn(ctx), Now: at})
		},
		remove: func(ctx context.Context, _ policy.Caller, id structs.FloatingIPID, ifIndex uint64) error {
			_, err := networks.FloatingIPDelete.Propose(ctx, s.core, &networks.FloatingIPDeleteRequest{ID: id,
				IfIndex: ifIndex})
			return err
		},
	}
}

// DeleteForwardedIP deletes a floating IP together with its port forwardings, which FloatingIPs.Delete refuses.
func (s *Service) DeleteForwardedIP(ctx context.Context, caller policy.Caller, id structs.FloatingIPID) error {
	withForwardings := *s.FloatingIPs.details()
	withForwardings.inUse = nil
	return newCollection(s.core, withForwardings).Delete(ctx, caller, id, nil)
}

// checkFloatingIP refuses an association with a port that the caller may not see, that belongs
// to another project, or that no router reaches.
func (s *Service) checkFloatingIP(rd state.Reader, caller policy.Caller, old *networks.FloatingIP,
	spec *networks.FloatingIPSpec, _ Given) error {
	f := &spec.FloatingIP
	spec.Entitled = networks.ExternalFor(rd, networks.GetNetwork(rd, f.NetworkID), f.ProjectID)
	if err := checkFloatingName(rd, caller, f); err != nil {
		return err
	}
	if f.PortID == "" {
		if f.FixedIP.IsValid() {
			return FixedIPNeedsPort()
		}
		return nil
	}
	if old != nil && old.PortID == f.PortID {
		return checkFixedIP(networks.GetPort(rd, f.PortID), f)
	}
	p, err := s.Ports.find(rd, caller, f.PortID)
	if err != nil {
		return err
	}
	if p.ProjectID != f.ProjectID && !anyProject(caller) {
		return invalid(networks.ReasonBadRequest,
			"Bad floatingip request: Cannot process floating IP association with Port %s, since that port is owned "+
				"by a different project.", p.ID)
	}
	if networks.GetAgent(rd, p.Binding.HostID).OnlySwitches() {
		return invalid(networks.ReasonBadRequest, "Bad floatingip request: Port %s is on a virtual switch of its "+
			"hypervisor, which does not serve floating IPs.", p.ID)
	}
	if p.Direct() {
		return invalid(networks.ReasonBadRequest, "Bad floatingip request: Port %s has the vnic_type direct, so "+
			"no router of its host sees its packets.", p.ID)
	}
	return checkFixedIP(p, f)
}

// checkFixedIP wants the address that a floating IP leads to, if its port has a choice.
func checkFixedIP(p *networks.Port, f *networks.FloatingIP) error {
	if p == nil || f.FixedIP.IsValid() {
		return nil
	}
	choices := slices.DeleteFunc(slices.Clone(p.FixedIPs), func(ip networks.FixedIP) bool { return ip.Address.Is6() })
	if len(choices) > 1 {
		return invalid(networks.ReasonBadRequest, "Bad floatingip request: Port %s has multiple fixed IPv4 "+
			"addresses.  Must provide a specific IPv4 address when assigning a floating IP.", p.ID)
	}
	return nil
}

// FixedIPNeedsPort returns the error for a fixed address without the port that has it.
func FixedIPNeedsPort() error {
	return invalid(networks.ReasonBadRequest, "Bad floatingip request: fixed_ip_address cannot be specified without "+
		"a port_id.")
}

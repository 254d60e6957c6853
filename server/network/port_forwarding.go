package network

import (
	"context"
	"iter"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

func (s *Service) portForwardingKind() kind[structs.PortForwardingID, networks.PortForwarding,
	networks.PortForwarding] {
	type entity = networks.PortForwarding
	put := func(ctx context.Context, list []entity, at structs.Time) ([]*entity, error) {
		return networks.PortForwardingPut.Propose(ctx, s.core,
			&networks.PortForwardingPutRequest{Forwardings: list, Now: at})
	}
	return kind[structs.PortForwardingID, entity, entity]{
		name: "floatingip_port_forwarding",
		get:  networks.GetPortForwarding, missing: networks.ForwardingNotFound,
		indexes: []index[entity]{{ParentIndex, func(rd state.Reader, id string) iter.Seq[*entity] {
			return networks.Forwardings(rd, structs.FloatingIPID(id))
		}}},
		id:     func(v *entity) *structs.PortForwardingID { return &v.ID },
		record: func(v *entity) *entity { return v },
		spec:   func(v *entity) *entity { return new(*v) },
		object: func(_ state.Reader, v *entity) policy.Object { return parentObject(v.ProjectID) },
		parent: func(rd state.Reader, caller policy.Caller, v *entity) error {
			f, err := s.FloatingIPs.find(rd, caller, v.FloatingIPID)
			if err == nil {
				v.ProjectID = f.ProjectID
			}
			return err
		},
		check:  s.checkPortForwarding,
		create: put, update: putOne(put), remove: removeBy(s, networks.PortForwardingDelete),
	}
}

// checkPortForwarding refuses a port that the caller may not see, or that belongs to another project.
func (s *Service) checkPortForwarding(rd state.Reader, caller policy.Caller, old, v *networks.PortForwarding,
	_ Given) error {
	if old != nil && old.PortID == v.PortID && old.Forward == v.Forward {
		return nil
	}
	p, err := s.Ports.find(rd, caller, v.PortID)
	switch {
	case err != nil:
		return err
	case p.ProjectID != v.ProjectID && !anyProject(caller):
		return invalid(networks.ReasonBadRequest, "Bad port_forwarding request: Port %s is owned by a different "+
			"project.", p.ID)
	case networks.GetAgent(rd, p.Binding.HostID).OnlySwitches():
		return invalid(networks.ReasonBadRequest, "Bad port_forwarding request: Port %s is on a virtual switch of "+
			"its hypervisor, which does not serve port forwardings.", p.ID)
	case p.Direct():
		return invalid(networks.ReasonBadRequest, "Bad port_forwarding request: Port %s has the vnic_type direct, so "+
			"no router of its host sees its packets.", p.ID)
	}
	return nil
}

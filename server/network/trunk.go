package network

import (
	"cmp"
	"context"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

func (s *Service) trunkKind() kind[structs.TrunkID, networks.Trunk, networks.Trunk] {
	type entity = networks.Trunk
	put := func(ctx context.Context, list []entity, at structs.Time) ([]*entity, error) {
		return networks.TrunkPut.Propose(ctx, s.core, &networks.TrunkPutRequest{Trunks: list, Now: at})
	}
	return kind[structs.TrunkID, entity, entity]{
		name: "trunk", quota: networks.QuotaTrunk,
		get: networks.GetTrunk, all: networks.Trunks, owned: networks.ProjectTrunks, missing: networks.TrunkNotFound,
		id:     func(v *entity) *structs.TrunkID { return &v.ID },
		record: func(v *entity) *entity { return v },
		spec:   func(v *entity) *entity { return new(*v) },
		check:  s.checkTrunk,
		create: put, update: putOne(put), remove: removeBy(s, networks.TrunkDelete),
	}
}

// checkTrunk refuses new ports that the caller may not see, or that belong to another project. The owner of a
// shared network sees the ports of others on it.
func (s *Service) checkTrunk(rd state.Reader, caller policy.Caller, old, v *networks.Trunk, _ Given) error {
	var added []structs.PortID
	if old == nil {
		old, added = &networks.Trunk{}, []structs.PortID{v.PortID}
	}
	for _, sub := range v.Subports {
		if !slices.Contains(old.Subports, sub) {
			added = append(added, sub.PortID)
		}
	}
	for _, id := range added {
		p, err := s.Ports.find(rd, caller, id)
		if err != nil {
			return err
		}
		if p.ProjectID != v.ProjectID && !anyProject(caller) {
			return invalidInput("port %s belongs to another project than the trunk", id)
		}
	}
	if err := inheritVLANs(rd, v.Subports); err != nil {
		return err
	}
	if parent := networks.GetPort(rd, v.PortID); len(added) > 0 && parent != nil {
		return checkEnforced(rd, parent, "trunks")
	}
	return nil
}

// inheritVLANs gives the subports without a tag that of their network. Their ports must exist.
func inheritVLANs(rd state.Reader, subports []networks.Subport) error {
	for i, sub := range subports {
		if sub.VLAN != 0 {
			continue
		}
		n := networks.GetNetwork(rd, networks.GetPort(rd, sub.PortID).NetworkID)
		if n.Type != networks.TypeVLAN {
			return invalidInput("port %s has no tag to inherit (want a port on a VLAN network)", sub.PortID)
		}
		subports[i].VLAN = n.SegmentationID
	}
	return nil
}

// Subports returns the subports of a trunk.
func (s *Service) Subports(ctx context.Context, caller policy.Caller, id structs.TrunkID) ([]networks.Subport, error) {
	rd, v, err := s.Trunks.Find(ctx, caller, id)
	if err != nil {
		return nil, err
	}
	if err := caller.Authorize(rules["get_subports"], s.Trunks.Target(rd, v)); err != nil {
		return nil, err
	}
	return v.Subports, nil
}

// AddSubports adds all the subports to a trunk, or none.
func (s *Service) AddSubports(ctx context.Context, caller policy.Caller, id structs.TrunkID,
	subports []networks.Subport) (*networks.Trunk, error) {
	return s.changeSubports(ctx, caller, "add_subports", id, func(v *networks.Trunk) error {
		v.Subports = append(v.Subports, subports...)
		return nil
	})
}

// RemoveSubports removes all the subports from a trunk, or none. It ignores their tags.
func (s *Service) RemoveSubports(ctx context.Context, caller policy.Caller, id structs.TrunkID,
	subports []networks.Subport) (*networks.Trunk, error) {
	return s.changeSubports(ctx, caller, "remove_subports", id, func(v *networks.Trunk) error {
		for _, sub := range subports {
			i := slices.IndexFunc(v.Subports, func(o networks.Subport) bool { return o.PortID == sub.PortID })
			if i < 0 && v.AdminDown { // Neutron checks this first
				return networks.TrunkDisabled(id)
			}
			if i < 0 {
				return notFound(networks.ReasonSubportNotFound, "SubPort %s could not be found on trunk %s.",
					sub.PortID, id)
			}
			v.Subports = slices.Delete(v.Subports, i, i+1)
		}
		return nil
	})
}

// changeSubports stores what change makes of a copy of a trunk.
func (s *Service) changeSubports(ctx context.Context, caller policy.Caller, action string, id structs.TrunkID,
	change func(*networks.Trunk) error) (*networks.Trunk, error) {
	return fsm.Retry(ctx, s.core, func(rd state.Reader) (*networks.Trunk, error) {
		old, err := s.Trunks.find(rd, caller, id)
		if err != nil {
			return nil, err
		}
		if err := caller.Authorize(rules[action], s.Trunks.Target(rd, old)); err != nil {
			return nil, err
		}
		v := *old
		v.Subports = slices.Clone(old.Subports)
		if err := cmp.Or(change(&v), s.checkTrunk(rd, caller, old, &v, nil)); err != nil {
			return nil, err
		}
		return s.Trunks.details().update(ctx, &v, now())
	})
}

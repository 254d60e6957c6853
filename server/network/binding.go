package network

import (
	"context"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// Binding is the binding of a port to a host.
type Binding struct {
	networks.Binding
	VNICType string
	Active   bool
}

// BindingSpec describes a binding to be created or changed.
type BindingSpec struct {
	Host     string  // name
	VNICType *string // nil leaves it as it is
	Profile  []byte  // JSON object; nil leaves it as it is
}

// bindingsOf returns the bindings of a port by the names of the hosts.
func bindingsOf(p *networks.Port) []Binding {
	var all []Binding
	if p.Binding.Host != "" {
		all = append(all, Binding{p.Binding, p.VNICType, true})
	}
	for _, b := range p.Others {
		all = append(all, Binding{b, p.VNICType, false})
	}
	slices.SortFunc(all, func(a, b Binding) int { return strings.Compare(a.Host, b.Host) })
	return all
}

// findPort returns a port whose bindings a rule allows the caller to act on.
func (s *Service) findPort(ctx context.Context, caller policy.Caller, rule string,
	id structs.PortID) (state.Reader, *networks.Port, error) {
	rd, p, err := s.Ports.Find(ctx, caller, id)
	if err != nil {
		return nil, nil, err
	}
	return rd, p, caller.Authorize(rules[rule], s.Ports.Target(rd, p))
}

// Bindings returns the bindings of a port. Callers that may not see them get none.
func (s *Service) Bindings(ctx context.Context, caller policy.Caller, id structs.PortID) ([]Binding, error) {
	_, p, err := s.findPort(ctx, caller, "get_port_binding", id)
	if structs.IsKind(err, structs.KindForbidden) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return bindingsOf(p), nil
}

// Binding returns the binding of a port to a host.
func (s *Service) Binding(ctx context.Context, caller policy.Caller, id structs.PortID, host string) (*Binding, error) {
	_, p, err := s.findPort(ctx, caller, "get_port_binding", id)
	if err != nil {
		return nil, err
	}
	return pickBinding(p, host)
}

func pickBinding(p *networks.Port, host string) (*Binding, error) {
	for _, b := range bindingsOf(p) {
		if b.Host == host {
			return &b, nil
		}
	}
	return nil, notFound(networks.ReasonBindingNotFound, "Binding for port %s for host %s could not be found.", p.ID,
		host)
}

// CreateBinding adds an inactive binding, with which a live migration prepares the target host.
// Only the ports of instances can have one.
func (s *Service) CreateBinding(ctx context.Context, caller policy.Caller, id structs.PortID,
	spec BindingSpec) (*Binding, error) {
	rd, p, err := s.findPort(ctx, caller, "create_port_binding", id)
	if err != nil {
		return nil, err
	}
	if !strings.HasPrefix(p.DeviceOwner, networks.OwnerCompute) {
		return nil, invalid(networks.ReasonBadRequest, "Bad port request: port %s does not belong to an instance.", id)
	}
	h := instances.HostByName(rd, spec.Host)
	switch {
	case h == nil:
		return nil, cannotBind(id, spec.Host, "the host is unknown")
	case spec.VNICType != nil && *spec.VNICType != "":
		return nil, cannotBind(id, spec.Host, "the host has no devices for vnic_type "+*spec.VNICType)
	}
	b, err := networks.BindingCreate.Propose(ctx, s.core, &networks.BindingCreateRequest{PortID: id, HostID: h.ID,
		Profile: spec.Profile, Now: now()})
	if err != nil {
		return nil, err
	}
	return &Binding{*b, p.VNICType, false}, nil
}

// ActivateBinding moves a port to the host of an inactive binding.
func (s *Service) ActivateBinding(ctx context.Context, caller policy.Caller, id structs.PortID,
	host string) (*Binding, error) {
	_, p, err := s.findPort(ctx, caller, "activate", id)
	if err != nil {
		return nil, err
	}
	old, err := pickBinding(p, host)
	if err != nil {
		return nil, err
	}
	b, err := networks.BindingActivate.Propose(ctx, s.core, &networks.BindingActivateRequest{PortID: id,
		HostID: old.HostID, Now: now()})
	if err != nil {
		return nil, err
	}
	return &Binding{*b, p.VNICType, true}, nil
}

// DeleteBinding removes the binding of a port to a host.
func (s *Service) DeleteBinding(ctx context.Context, caller policy.Caller, id structs.PortID, host string) error {
	_, p, err := s.findPort(ctx, caller, "delete_port_binding", id)
	if err != nil {
		return err
	}
	b, err := pickBinding(p, host)
	if err != nil {
		return err
	}
	_, err = networks.BindingDelete.Propose(ctx, s.core, &networks.BindingDeleteRequest{PortID: id, HostID: b.HostID,
		Now: now()})
	return err
}

// UpdateBinding changes the profile of a binding.
func (s *Service) UpdateBinding(ctx context.Context, caller policy.Caller, id structs.PortID, host string,
	spec BindingSpec) (*Binding, error) {
	return fsm.Retry(ctx, s.core, func(rd state.Reader) (*Binding, error) {
		old, err := s.Ports.find(rd, caller, id)
		if err != nil {
			return nil, err
		}
		if err := caller.Authorize(rules["update_port_binding"], s.Ports.Target(rd, old)); err != nil {
			return nil, err
		}
		b, err := pickBinding(old, host)
		switch {
		case err != nil:
			return nil, err
		case spec.Host != "" && spec.Host != host || spec.VNICType != nil && *spec.VNICType != old.VNICType:
			return nil, cannotBind(id, host, "its host and vnic_type cannot be changed; create another binding")
		case spec.Profile == nil:
			return b, nil
		}
		p := old.Copy()
		if b.Active {
			p.Binding.Profile = spec.Profile
		}
		for i := range p.Others {
			if p.Others[i].Host == host {
				p.Others[i].Profile = spec.Profile
			}
		}
		changed, err := networks.PortUpdate.Propose(ctx, s.core, &networks.PortUpdateRequest{Port: *p, Now: now()})
		if err != nil {
			return nil, err
		}
		return pickBinding(changed, host)
	})
}

func cannotBind(id structs.PortID, host, reason string) error {
	return conflict(networks.ReasonBindingFailed, "Binding for port %s on host %s could not be created or updated. "+
		"Reason: %s.", id, host, reason)
}

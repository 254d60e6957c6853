// Package balancer is the Load Balancer service. Package api below it serves Octavia's HTTP API.
//
// A balancer is one record with all its listeners, pools, members and monitors, so each request is one log entry. The
// commands in nomadlike/entity/networks validate it, and client/network runs it.
package balancer

import (
	"cmp"
	"context"
	"net/netip"
	"slices"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/network"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// maxBytes limits a balancer with its names, descriptions and tags, so that it fits into a log entry.
const maxBytes = fsm.MaxEntryBytes / 2

// Service is the Load Balancer service. Its methods authorize the caller.
type Service struct {
	core    nomadlike.Core
	network *network.Service
}

// New returns the service. core may be nil if only the routes are needed.
func New(core nomadlike.Core, n *network.Service) *Service { return &Service{core, n} }

func now() structs.Time { return structs.TimeOf(time.Now()) }

func target(b *networks.Balancer) policy.Target { return policy.Target{ProjectID: b.ProjectID} }

// VIP says where a new balancer gets its address. One of the ids is needed.
type VIP struct {
	NetworkID structs.NetworkID
	SubnetID  structs.SubnetID
	PortID    structs.PortID
	Address   netip.Addr // may be invalid
}

// Create creates a balancer with its parts. Without a project it belongs to that of the caller.
func (s *Service) Create(ctx context.Context, caller policy.Caller, b networks.Balancer,
	vip VIP) (state.Reader, *networks.Balancer, error) {
	b.ID, b.ProjectID = structs.BalancerID(nomadlike.NewUUID()), cmp.Or(b.ProjectID, caller.ProjectID)
	if err := caller.Authorize(RuleCreate, target(&b)); err != nil {
		return nil, nil, err
	}
	if b.ProjectID == "" {
		return nil, nil, invalid("Missing project ID in request where one is required.")
	}
	rd, err := s.core.Read(ctx)
	if err != nil {
		return nil, nil, err
	}
	request := &instances.BalancerCreateRequest{Spec: networks.BalancerSpec{Balancer: b}, Now: now()}
	if err := cmp.Or(s.chooseVIP(rd, caller, &request.Spec, vip), checkSize(&b)); err != nil {
		return nil, nil, err
	}
	made, err := instances.BalancerCreate.Propose(ctx, s.core, request)
	if err != nil {
		return nil, nil, err
	}
	return s.reread(ctx, made)
}

// reread returns a balancer after a change, with a state that has its port.
func (s *Service) reread(ctx context.Context, b *networks.Balancer) (state.Reader, *networks.Balancer, error) {
	rd, err := s.core.Read(ctx)
	if err == nil && networks.GetBalancer(rd, b.ID) == nil {
		err = networks.BalancerNotFound(b.ID)
	}
	return rd, b, err
}

func invalid(format string, args ...any) error {
	return structs.Errorf(structs.KindInvalid, "Validation failure: "+format, args...)
}

// chooseVIP completes a spec with the port that the caller could use or create by the Network API.
func (s *Service) chooseVIP(rd state.Reader, caller policy.Caller, spec *networks.BalancerSpec, vip VIP) error {
	b := &spec.Balancer
	b.PortID, b.VIP = vip.PortID, networks.FixedIP{SubnetID: vip.SubnetID, Address: vip.Address}
	on := vip.NetworkID
	if vip.SubnetID != "" {
		subnet := networks.GetSubnet(rd, vip.SubnetID)
		if !s.network.Subnets.Shows(rd, caller, subnet) || (on != "" && on != subnet.NetworkID) {
			return invalid("Subnet %.80s not found.", vip.SubnetID)
		}
		on = subnet.NetworkID
	}
	if vip.PortID != "" {
		p := networks.GetPort(rd, vip.PortID)
		if !s.network.Ports.Shows(rd, caller, p) || p.ProjectID != b.ProjectID || (on != "" && on != p.NetworkID) {
			return invalid("Port %.80s not found.", vip.PortID)
		}
		return nil
	}
	if on == "" {
		return invalid("VIP must contain one of: vip_port_id, vip_network_id, vip_subnet_id.")
	}
	if !s.network.Networks.Shows(rd, caller, networks.GetNetwork(rd, on)) {
		return invalid("Network %.80s not found.", on)
	}
	spec.Port.Port = networks.Port{Resource: networks.Resource{ProjectID: b.ProjectID}, NetworkID: on}
	spec.Port.AutoAddresses = b.VIP == networks.FixedIP{}
	var given []string
	if !spec.Port.AutoAddresses {
		spec.Port.Port.FixedIPs, given = []networks.FixedIP{b.VIP}, []string{"fixed_ips"}
	}
	if vip.Address.IsValid() {
		given = append(given, "fixed_ips:ip_address")
	}
	return s.network.Ports.Allow(rd, caller, &spec.Port, given...)
}

func checkSize(b *networks.Balancer) error {
	encoded, err := structs.Encode(b)
	if len(encoded) > maxBytes {
		return invalid("the load balancer would have %d bytes (want at most %d: use shorter names and tags).",
			len(encoded), maxBytes)
	}
	return err
}

// Ref names a balancer by its own id, or by that of a listener, pool or monitor.
type Ref struct {
	Kind *Kind
	ID   string
}

func (ref Ref) find(rd state.Reader, caller policy.Caller, rule *policy.Rule) (*networks.Balancer, error) {
	b := networks.BalancerWith(rd, ref.ID)
	if ref.Kind == Balancers {
		b = networks.GetBalancer(rd, structs.BalancerID(ref.ID))
	}
	if b == nil || !caller.Can(ref.Kind.Get, target(b)) {
		return nil, ref.Kind.NotFound(ref.ID)
	}
	return b, caller.Authorize(rule, target(b))
}

// Find returns a balancer for which the caller passes a rule, and the state that it was read from.
func (s *Service) Find(ctx context.Context, caller policy.Caller, rule *policy.Rule,
	ref Ref) (state.Reader, *networks.Balancer, error) {
	rd, err := s.core.Read(ctx)
	if err != nil {
		return nil, nil, err
	}
	b, err := ref.find(rd, caller, rule)
	return rd, b, err
}

// List returns the balancers of a project for a list of a kind. For "" these are the caller's own, or for
// administrators all.
func (s *Service) List(ctx context.Context, caller policy.Caller, k *Kind,
	project structs.ProjectID) (state.Reader, []*networks.Balancer, error) {
	if err := caller.Authorize(k.List, policy.Target{ProjectID: cmp.Or(project, caller.ProjectID)}); err != nil {
		return nil, nil, err
	}
	rd, err := s.core.Read(ctx)
	if err != nil {
		return nil, nil, err
	}
	if project == "" && caller.Can(ruleListAll, caller.Own()) {
		return rd, slices.Collect(networks.Balancers(rd)), nil
	}
	return rd, slices.Collect(networks.ProjectBalancers(rd, cmp.Or(project, caller.ProjectID))), nil
}

// Change lets edit change a copy of a balancer, and commits it. edit is called again if the balancer was changed
// meanwhile.
func (s *Service) Change(ctx context.Context, caller policy.Caller, rule *policy.Rule, ref Ref,
	edit func(*networks.Balancer) error) (state.Reader, *networks.Balancer, error) {
	b, err := fsm.Retry(ctx, s.core, func(rd state.Reader) (*networks.Balancer, error) {
		old, err := ref.find(rd, caller, rule)
		if err != nil {
			return nil, err
		}
		b := old.Copy()
		if err := edit(b); err != nil {
			return nil, err
		}
		if err := checkSize(b); err != nil {
			return nil, err
		}
		return networks.BalancerUpdate.Propose(ctx, s.core, &networks.BalancerUpdateRequest{Balancer: *b, Now: now()})
	})
	if err != nil {
		return nil, nil, err
	}
	return s.reread(ctx, b)
}

// Delete deletes a balancer. One with listeners or pools needs cascade.
func (s *Service) Delete(ctx context.Context, caller policy.Caller, id string, cascade bool) error {
	_, b, err := s.Find(ctx, caller, Balancers.Delete, Ref{Balancers, id})
	if err == nil {
		_, err = networks.BalancerDelete.Propose(ctx, s.core,
			&networks.BalancerDeleteRequest{ID: b.ID, Cascade: cascade, Now: now()})
	}
	return err
}

// Failover moves a balancer to another host.
func (s *Service) Failover(ctx context.Context, caller policy.Caller, id string) error {
	_, b, err := s.Find(ctx, caller, RuleFailover, Ref{Balancers, id})
	if err == nil {
		_, err = instances.BalancerMove.Propose(ctx, s.core,
			&instances.BalancerMoveRequest{ID: b.ID, PlacedAt: b.PlacedAt, Now: now()})
	}
	return err
}

// Traffic asks a balancer's host for the counts of its listeners.
func (s *Service) Traffic(ctx context.Context, rd state.Reader,
	b *networks.Balancer) (map[string]networks.ListenerStats, error) {
	w, err := s.core.PortWiring(ctx, b.HostID(rd), b.PortID)
	if err != nil || (!w.Simulated && (!w.Known || w.Failed != "")) { // the error would name the host
		return nil, structs.Errorf(structs.KindUnavailable, "The host of Load Balancer %s does not answer.", b.ID)
	}
	return w.Listeners, nil
}

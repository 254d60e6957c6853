package compute

import (
	"context"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// Rules that Nova had until it removed their routes.
var (
	RulePing         = policy.Define("os_compute_api:os-fping", policy.ReaderOrAdmin)
	RulePingAll      = policy.Define("os_compute_api:os-fping:all_tenants", policy.Admin)
	RuleResetNetwork = policy.Define(adminRules+"reset_network", policy.Admin)
)

// Limits of one request: its instances, and the hosts that it asks at a time.
const (
	maxPinged      = 10000
	maxPingedHosts = 128
)

// Liveness says whether the guest of an instance answers ARP or NDP on one of its ports.
type Liveness struct {
	Instance *instances.Instance
	Alive    bool
	Problem  string // why the guest was not asked; it names no host
}

// Ping asks the guest of one instance.
func (s *Service) Ping(ctx context.Context, caller policy.Caller, id structs.InstanceID) (*Liveness, error) {
	rd, ins, err := s.Instance(ctx, caller, RulePing, id)
	if err != nil {
		return nil, err
	}
	return &s.ping(ctx, rd, []*instances.Instance{ins})[0], nil
}

// PingAll asks the guests of the caller's project, or of all projects. keep selects among them, and may be nil.
func (s *Service) PingAll(ctx context.Context, caller policy.Caller, allProjects bool,
	keep func(structs.InstanceID) bool) ([]Liveness, error) {
	q := InstanceQuery{Limit: maxPinged + 1}
	if err := caller.Authorize(RulePing, caller.Own()); err != nil {
		return nil, err
	}
	if allProjects {
		if err := caller.Authorize(RulePingAll, caller.Own()); err != nil {
			return nil, err
		}
		q.Filters = map[string]string{"all_tenants": "1"}
	}
	rd, found, err := s.Instances(ctx, caller, q)
	if err != nil {
		return nil, err
	}
	if len(found) > maxPinged {
		return nil, invalid("There are more than %d instances: ping those of one project, or single ones.", maxPinged)
	}
	return s.ping(ctx, rd, slices.DeleteFunc(found, func(ins *instances.Instance) bool {
		return keep != nil && !keep(ins.ID)
	})), nil
}

// ping sends one request to each host.
func (s *Service) ping(ctx context.Context, rd state.Reader, list []*instances.Instance) []Liveness {
	all := make([]Liveness, len(list))
	requests, owners := map[structs.HostID][]networks.PortAddresses{}, map[structs.PortID]*Liveness{}
	for i, ins := range list {
		all[i].Instance = ins
		switch ports := portAddresses(rd, ins); {
		case ins.HostID == "" || ins.Power != instances.PowerRunning:
			all[i].Problem = "the guest is not running"
		case len(ports) == 0:
			all[i].Problem = "the instance has no port on a network of this cluster"
		default:
			requests[ins.HostID] = append(requests[ins.HostID], ports...)
			for _, p := range ports {
				owners[p.ID] = &all[i]
			}
		}
	}
	var hosts errgroup.Group
	hosts.SetLimit(maxPingedHosts)
	for host, ports := range requests {
		hosts.Go(func() error {
			alive, err := s.core.PingPorts(ctx, &networks.HostPortsRequest{HostID: host, Ports: ports})
			for _, p := range ports {
				switch v := owners[p.ID]; {
				case structs.IsKind(err, structs.KindNotSupported):
					v.Problem = "its host cannot ping guests"
				case err != nil:
					v.Problem = "its host does not answer"
				case slices.Contains(alive, p.ID):
					v.Alive = true
				}
			}
			return nil
		})
	}
	_ = hosts.Wait()
	return all
}

func portAddresses(rd state.Reader, ins *instances.Instance) (all []networks.PortAddresses) {
	for _, p := range networks.DevicePorts(rd, string(ins.ID)) {
		one := networks.PortAddresses{ID: p.ID}
		for _, ip := range p.FixedIPs {
			one.Addresses = append(one.Addresses, ip.Address)
		}
		if !p.Deleted && p.ProjectID == ins.ProjectID {
			all = append(all, one)
		}
	}
	return all
}

// ResetNetwork has the host of an instance plug its ports anew and reset the links of its guest, and waits for that.
func (s *Service) ResetNetwork(ctx context.Context, caller policy.Caller, id structs.InstanceID) error {
	rd, ins, err := s.Instance(ctx, caller, RuleResetNetwork, id)
	switch {
	case err != nil:
		return err
	case ins.Locked && !caller.IsAdmin():
		return conflict("Instance %s is locked", ins.ID)
	case ins.HostID == "" || ins.Occupied(rd):
		return notReady(ins)
	case len(networks.ExternalPorts(rd, id)) > 0:
		return errNotSupported
	}
	err = s.core.ReplugPorts(ctx, &networks.HostPortsRequest{HostID: ins.HostID, InstanceID: id,
		Ports: portAddresses(rd, ins)})
	if err != nil && !caller.IsAdmin() {
		return structs.Errorf(structs.KindOf(err), "The ports of instance %s cannot be plugged anew.", ins.ID)
	}
	return err
}

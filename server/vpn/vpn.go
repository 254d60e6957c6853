// Package vpn is cloudpipe: an instance with OpenVPN, through which the holders of a project's certificates reach
// one of its networks. Its functions work on the caller's project, with the caller's rights in Compute and Network.
package vpn

import (
	"cmp"
	"context"
	"net/netip"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/authorities"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/authority"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/network"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// The rules.
var (
	RuleShow   = policy.Define("kilonova:vpn:show", policy.ReaderOrAdmin)
	RuleCreate = policy.Define("kilonova:vpn:create", policy.MemberOrAdmin)
	RuleDelete = policy.Define("kilonova:vpn:delete", policy.MemberOrAdmin)
)

// Name is that of the instance, its port and its group, and the common name of its certificate.
const Name = "kilonova-vpn"

const openVPNPort = 1194

// Service makes VPNs out of the resources of other services.
type Service struct {
	Core    nomadlike.Core
	Compute *compute.Service
	Network *network.Service // nil with an external Neutron
}

// New returns the service for the networks that a Compute service uses.
func New(core nomadlike.Core, c *compute.Service) Service { return Service{core, c, c.OwnNetworks()} }

// The states of a VPN.
const (
	Pending = "pending" // its instance is being built
	Running = "running" // its instance is active
	Down    = "down"
	Invalid = "invalid" // one of its parts is gone
)

// Status is a VPN's record with the current state of its resources.
type Status struct {
	*authorities.VPN
	State    string
	Reason   string         // why it is Invalid
	Endpoint netip.AddrPort // invalid if no port is forwarded
}

// StatusOf reads the parts of a VPN.
func StatusOf(r state.Reader, v *authorities.VPN) Status {
	s, ins := Status{VPN: v, State: Down}, instances.GetInstance(r, v.InstanceID)
	for f := range networks.Forwardings(r, v.FloatingIPID) {
		if f.PortID == v.PortID && f.Protocol == "udp" && f.Internal.First == openVPNPort {
			s.Endpoint = netip.AddrPortFrom(networks.GetFloatingIP(r, v.FloatingIPID).Address, f.External.First)
		}
	}
	c := authorities.GetCertificate(r, v.ProjectID, v.CertificateID)
	switch {
	case ins == nil || ins.Deleted():
		s.State, s.Reason = Invalid, "its instance was deleted"
	case !s.Endpoint.IsValid():
		s.State, s.Reason = Invalid, "its floating IP, port or port forwarding was deleted or changed"
	case c == nil || c.RevokedAt != 0:
		s.State, s.Reason = Invalid, "its certificate was revoked"
	case ins.VM == instances.VMBuilding:
		s.State = Pending
	case ins.VM == instances.VMActive:
		s.State = Running
	}
	return s
}

var errNoVPN = structs.Errorf(structs.KindNotFound, "the project has no VPN")

func (s Service) authorize(c policy.Caller, rule *policy.Rule) error {
	if err := authority.Authorize(c, rule); err != nil || s.Network != nil {
		return err
	}
	return structs.Errorf(structs.KindNotSupported, "a VPN needs the built-in Network service")
}

// Show returns the project's VPN.
func (s Service) Show(ctx context.Context, c policy.Caller) (Status, error) {
	if err := s.authorize(c, RuleShow); err != nil {
		return Status{}, err
	}
	return s.status(ctx, c)
}

func (s Service) status(ctx context.Context, c policy.Caller) (Status, error) {
	r, err := s.Core.Read(ctx)
	if err != nil {
		return Status{}, err
	}
	if v := authorities.GetVPN(r, c.ProjectID); v != nil {
		return StatusOf(r, v), nil
	}
	return Status{}, errNoVPN
}

// change makes one log entry of what a function proposes, and returns the VPN afterwards.
func (s Service) change(ctx context.Context, c policy.Caller, f func(context.Context, state.Reader) error) (Status,
	error) {
	if err := s.authorize(c, RuleCreate); err != nil {
		return Status{}, err
	}
	if _, err := fsm.Retry(ctx, s.Core, func(r state.Reader) (none fsm.None, err error) {
		inside, batch := fsm.Begin(ctx, r)
		if err := f(inside, r); err != nil {
			return none, err
		}
		batch.LastFirst() // the record, so that the loser of two requests tries again
		return none, batch.Commit(ctx, s.Core)
	}); err != nil {
		return Status{}, err
	}
	return s.status(ctx, c)
}

// Move gives the VPN another endpoint. Another address is a new floating IP of the same network.
func (s Service) Move(ctx context.Context, c policy.Caller, to netip.AddrPort) error {
	_, err := s.change(ctx, c, func(ctx context.Context, r state.Reader) error {
		old := authorities.GetVPN(r, c.ProjectID)
		if old == nil || networks.GetFloatingIP(r, old.FloatingIPID) == nil {
			return errNoVPN
		}
		v, floating := *old, networks.GetFloatingIP(r, old.FloatingIPID)
		if err := s.Network.DeleteForwardedIP(ctx, c, floating.ID); err != nil {
			return err
		}
		if err := s.forward(ctx, c, &v, floating.NetworkID, to); err != nil {
			return err
		}
		_, err := authorities.VPNPut.Propose(ctx, s.Core, &v)
		return err
	})
	return err
}

// Delete removes what is left of the VPN. If it fails or is interrupted, it can be repeated.
func (s Service) Delete(ctx context.Context, c policy.Caller) error {
	if err := s.authorize(c, RuleDelete); err != nil {
		return err
	}
	v, err := s.status(ctx, c)
	if err != nil {
		return err
	}
	n := s.Network
	for _, step := range []func() error{
		func() error { return s.Compute.Delete(ctx, c, v.InstanceID) },
		func() error { return authority.Revoke(ctx, s.Core, c, v.CertificateID) },
		func() error { return n.DeleteForwardedIP(ctx, c, v.FloatingIPID) },
		func() error { return errorOf(n.RemoveRoutes(ctx, c, v.RouterID, []networks.Route{v.Route})) },
		func() error { // a port stays until its guest is gone, and would keep the group
			return errorOf(n.Ports.Update(ctx, c, v.PortID, network.Change[networks.PortSpec]{
				Apply: func(p *networks.PortSpec) { p.Port.Groups = nil }}))
		},
		func() error { return n.Ports.Delete(ctx, c, v.PortID, nil) },
		func() error { return n.SecurityGroups.Delete(ctx, c, v.GroupID, nil) },
		func() error { return errorOf(authorities.VPNDelete.Propose(ctx, s.Core, v.VPN)) },
	} {
		if err := step(); err != nil && !structs.IsKind(err, structs.KindNotFound) {
			return err
		}
	}
	return nil
}

func errorOf[T any](_ T, err error) error { return err }

// forward gives v a floating IP with a port that leads to the next hop of its route. The zero parts of at are chosen.
func (s Service) forward(ctx context.Context, c policy.Caller, v *authorities.VPN, external structs.NetworkID,
	at netip.AddrPort) error {
	var given network.Given
	if at.Addr().IsValid() {
		given = network.Given{"floating_ip_address"}
	}
	floating, err := s.Network.FloatingIPs.CreateOne(ctx, c, networks.FloatingIPSpec{FloatingIP: networks.FloatingIP{
		Resource: networks.Resource{Description: Name}, NetworkID: external, Address: at.Addr()}}, given...)
	if err != nil {
		return err
	}
	v.FloatingIPID = floating.ID
	only := func(port uint16) networks.PortRange { return networks.PortRange{First: port, Last: port} }
	return errorOf(s.Network.PortForwardings.CreateOne(ctx, c, networks.PortForwarding{FloatingIPID: floating.ID,
		PortID: v.PortID, Forward: networks.Forward{Protocol: "udp", External: only(cmp.Or(at.Port(), openVPNPort)),
			FixedIP: v.Route.NextHop, Internal: only(openVPNPort)}}))
}

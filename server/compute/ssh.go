package compute

import (
	"context"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/consolestream"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// RuleSSH is the rule for ssh through the API. The caller also needs RuleRemoteConsole.
var RuleSSH = policy.Define("kilonova:instances:ssh", policy.MemberOrAdmin)

// OffersSSH reports whether the caller can use OpenSSH while the instance runs.
func (s *Service) OffersSSH(rd state.Reader, caller policy.Caller, ins *instances.Instance) bool {
	_, err := s.sshEndpoint(rd, ins)
	target := policy.Target{ProjectID: ins.ProjectID, UserID: ins.UserID}
	return err == nil && caller.Can(RuleSSH, target) && caller.Can(RuleRemoteConsole, target)
}

// OpenSSH returns the token of a console that leads to port 22 of a guest, and the function that revokes it.
// upgrades says whether the caller's request can become a WebSocket.
func (s *Service) OpenSSH(ctx context.Context, caller policy.Caller, id structs.InstanceID,
	upgrades bool) (token string, revoke func(), err error) {
	rd, ins, err := s.Instance(ctx, caller, RuleRemoteConsole, id)
	if err != nil {
		return "", nil, err
	}
	if err := caller.Authorize(RuleSSH, policy.Target{ProjectID: ins.ProjectID, UserID: ins.UserID}); err != nil {
		return "", nil, err
	}
	if !upgrades && s.Consoles.BuiltIn {
		return "", nil, invalid("The request must open a WebSocket, on a server of the instance's region.")
	}
	endpoint, err := s.sshEndpoint(rd, ins)
	if err != nil {
		return "", nil, err
	}
	if ins.Power != instances.PowerRunning {
		return "", nil, conflict("Instance %s is not running.", id)
	}
	console := &ConsoleType{Name: consolestream.SSH, Kind: consolestream.SSH}
	token, record, err := s.recordConsoleToken(ctx, caller, ins, console, endpoint, false)
	return token, func() { // if this fails, the record expires
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		defer cancel()
		_, _ = instances.ConsoleTokenRevoke.Propose(ctx, s.core,
			&instances.ConsoleTokenRevokeRequest{InstanceID: id, Hash: record.Hash})
	}, err
}

// sshEndpoint returns an address of the instance that its host can dial, with its network as the path. Hosts have
// an address only in subnets with DHCP.
func (s *Service) sshEndpoint(rd state.Reader, ins *instances.Instance) (*instances.ConsoleEndpoint, error) {
	lacks := func(what string) (*instances.ConsoleEndpoint, error) {
		return nil, structs.Errorf(structs.KindNotSupported, "Ssh through the API needs %s.", what)
	}
	switch h := instances.GetHost(rd, ins.HostID); {
	case !s.Consoles.BuiltIn:
		return lacks("the built-in consoles")
	case h == nil:
		return nil, notReady(ins)
	case networks.GetAgent(rd, h.ID).OnlySwitches() || h.Driver == "fake":
		return lacks("a host that runs the services of networks")
	}
	for _, ipv4 := range []bool{true, false} {
		for _, p := range networks.DevicePorts(rd, string(ins.ID)) {
			for _, ip := range p.FixedIPs {
				if ip.Address.Is4() == ipv4 && !p.Direct() && !networks.GetSubnet(rd, ip.SubnetID).NoDHCP {
					return &instances.ConsoleEndpoint{Host: ip.Address.String(), Path: string(p.NetworkID)}, nil
				}
			}
		}
	}
	return lacks("an address in a subnet with DHCP, of the built-in Network service")
}

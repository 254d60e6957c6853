// Package fence cuts the power of lost hosts, and records the proof that lets their instances move.
// The same devices start, shut down and reboot hosts for operators. The agents for management
// controllers are in package bmc.
package fence

import (
	"context"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

// Agent cuts the power of one host.
type Agent interface {
	// PowerOff returns nil only after it has verified that the host is off. It can be repeated.
	// Its errors contain no credentials.
	PowerOff(ctx context.Context) error
}

// Device is the fence agent of a host with its settings.
type Device struct {
	Agent
	Switch    Switch // nil if the device can only cut the power
	Type      string // recorded as the method of the fence
	Timeout   time.Duration
	Automatic bool // the leader fences the host when it is lost
}

// Devices has the devices by the names of their hosts.
type Devices map[string]Device

// Fence powers off a host that is down, unless proof is a statement, and records proof.
func (all Devices) Fence(ctx context.Context, p fsm.Proposer, h *instances.Host,
	proof instances.Fence) (*instances.Host, error) {
	if err := h.CheckFenceable(); err != nil {
		return nil, err
	}
	if proof.Method != instances.FenceStatement {
		d, ok := all[h.Name]
		if !ok {
			return nil, structs.Errorf(structs.KindConflict, "Host %s has no fence block in this server's "+
				"configuration. Power it off yourself, then run `kilonova host fence -confirm-off %[1]s`.", h.Name)
		}
		limited, cancel := context.WithTimeout(ctx, d.Timeout)
		defer cancel()
		if err := d.PowerOff(limited); err != nil {
			return nil, structs.Errorf(structs.KindConflict, "The %s fence agent did not confirm that host %s is "+
				"off: %v", d.Type, h.Name, err)
		}
		proof.Method = d.Type
	}
	proof.At = structs.TimeOf(time.Now())
	return commands.HostFence.Propose(ctx, p, &instances.HostFenceRequest{HostID: h.ID, DownSince: h.StatusAt,
		Fence: proof})
}

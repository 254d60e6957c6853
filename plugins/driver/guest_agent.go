package driver

import (
	"context"

	"github.com/kilonova-cloud/kilonova/plugins/driver/proto"
)

// GuestAgentProber is a Driver that can ask an agent inside a guest for a sign of life. It names
// ProbeGuestAgent in Capabilities.Methods.
type GuestAgentProber interface {
	// ProbeGuestAgent waits a few seconds at most. A guest that is off, or whose agent is missing or silent,
	// is no error. A missing guest is ErrNotFound.
	ProbeGuestAgent(ctx context.Context, instanceID string) (*GuestAgent, error)
}

// GuestAgent is the state of the agent in a guest.
type GuestAgent struct {
	Answers bool
	Version string // as the guest says it; "" if it does not
}

// ProbeGuestAgent implements GuestAgentProber. It is ErrNotSupported for a driver without that interface.
func (c *Client) ProbeGuestAgent(ctx context.Context, instanceID string) (*GuestAgent, error) {
	out, err := c.pb.ProbeGuestAgent(c.outgoing(ctx), &driverpb.InstanceID{InstanceId: instanceID})
	if err != nil {
		return nil, fromWire(ctx, err)
	}
	return &GuestAgent{Answers: out.Answers, Version: out.Version}, nil
}

func (s *hosts) ProbeGuestAgent(ctx context.Context, in *driverpb.InstanceID) (*driverpb.GuestAgent, error) {
	return ask(ctx, s, guest(in), func(d Driver) (*driverpb.GuestAgent, error) {
		prober, ok := d.(GuestAgentProber)
		if !ok {
			return nil, Errorf(KindNotSupported, "this driver does not support %s", MethodProbeGuestAgent)
		}
		out, err := prober.ProbeGuestAgent(ctx, in.InstanceId)
		if out == nil {
			return nil, err
		}
		return &driverpb.GuestAgent{Answers: out.Answers, Version: out.Version}, err
	})
}

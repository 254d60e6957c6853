package fence

import (
	"context"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Action is what an operator asks of a host's power. Its values are those of the Compute API.
type Action string

// Shutdown and Reboot ask the host's system, so that it stops its guests in good order.
const (
	Startup  Action = "startup"
	Shutdown Action = "shutdown"
	Reboot   Action = "reboot"
)

// Switch starts, shuts down and reboots one host.
type Switch interface {
	// Power returns when the action has been accepted, which proves nothing for a fence. It succeeds for the
	// startup of a host that is on and the shutdown of one that is off. Its errors contain no credentials.
	Power(ctx context.Context, action Action) error
}

// Power executes an action with the device's Switch, which must not be nil.
func (d Device) Power(ctx context.Context, host string, action Action) error {
	if action != Startup && action != Shutdown && action != Reboot {
		return structs.Errorf(structs.KindInvalid, "invalid power action %q (want startup, shutdown or reboot)", action)
	}
	// A caller that leaves in the middle of a reboot must not leave the host off.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), d.Timeout)
	defer cancel()
	if err := d.Switch.Power(ctx, action); err != nil {
		return structs.Errorf(structs.KindConflict, "The %s fence agent failed at the %s of host %s: %v", d.Type,
			action, host, err)
	}
	return nil
}

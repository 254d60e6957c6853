// Package bmc has the fence agents for baseboard management controllers.
package bmc

import (
	"context"
	"fmt"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/cluster/fence"
)

const pollPause = 500 * time.Millisecond

// controller is a session with the controller of a host.
type controller struct {
	isOff             func() (bool, error)
	cut, on, shutDown func() error
	reboot            func() error // nil if the protocol has no orderly reboot
}

// power executes an action. Controllers refuse commands for the state that the host is in already.
func (c *controller) power(ctx context.Context, action fence.Action) error {
	off, err := c.isOff()
	switch {
	case err != nil:
		return fmt.Errorf("read the power state: %w", err)
	case off && action == fence.Shutdown, !off && action == fence.Startup:
		return nil
	case off:
		return c.on()
	case action == fence.Shutdown:
		return c.shutDown()
	case c.reboot != nil:
		return c.reboot()
	}
	if err := powerOff(ctx, c.isOff, c.shutDown); err != nil {
		return fmt.Errorf("%w; start the host when it has shut down", err)
	}
	return c.on()
}

// powerOff calls cut unless the host is off, and waits until it is. A controller acknowledges the
// command before the power is gone, and may refuse it for a host that is off.
func powerOff(ctx context.Context, isOff func() (bool, error), cut func() error) error {
	for first := true; ; first = false {
		off, err := isOff()
		if err != nil {
			return fmt.Errorf("read the power state: %w", err)
		}
		if off {
			return nil
		}
		if first {
			if err := cut(); err != nil {
				return fmt.Errorf("cut the power: %w", err)
			}
		}
		select {
		case <-time.After(pollPause):
		case <-ctx.Done():
			return fmt.Errorf("the power is still on: %w", ctx.Err())
		}
	}
}

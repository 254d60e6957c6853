// Package bmc has the fence agents for baseboard management controllers.
package bmc

import (
	"context"
	"fmt"
	"time"
)

const pollPause = 500 * time.Millisecond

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

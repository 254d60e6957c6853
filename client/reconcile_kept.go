package client

import (
	"context"
	"errors"
	"fmt"

	"github.com/kilonova-cloud/kilonova/client/runner"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// keepLeftover cuts the power of a guest that the cluster has replaced, and disconnects it. Its definition and its
// disks stay, so that its owner can get the data back.
func (h *Host) keepLeftover(ctx context.Context, g instances.Guest, task *runner.Task) error {
	ctx, cancel := context.WithTimeout(ctx, driverTimeout)
	defer cancel()
	h.c.logger.Info("keeping the disks of a replaced guest", "host", h.cfg.Name, "instance_id", g.InstanceID)
	if err := h.runner.Abandon(ctx, task); err != nil {
		return err
	}
	// Without an operation id, the driver never takes the call for a repetition.
	ref := driver.InstanceRef{InstanceID: string(g.InstanceID), Generation: g.Generation}
	err := h.driver.Stop(ctx, &driver.StopRequest{InstanceRef: ref})
	if err != nil && !errors.Is(err, driver.ErrNotFound) && !h.lacksGuest(g.InstanceID) {
		return fmt.Errorf("cannot stop the replaced guest of instance %s: %w", g.InstanceID, runner.Translate(err))
	}
	if h.network != nil {
		if err := h.network.UnplugAll(ctx, g.InstanceID); err != nil {
			return err
		}
	}
	h.runner.Forget(g.InstanceID)
	h.observe(instances.InstanceSync{InstanceID: g.InstanceID, Generation: g.Generation, Kept: true})
	return nil
}

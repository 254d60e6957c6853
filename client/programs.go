package client

import (
	"context"
	"errors"
	"os"

	"github.com/kilonova-cloud/kilonova/client/program"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/guestdata"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// GuestProgram implements program.Host.
func (h *Host) GuestProgram(ctx context.Context, id structs.InstanceID) (*guestdata.Program, error) {
	return call[guestdata.Program](ctx, h.c, "Guest.Program", &instances.GuestRequest{
		HostSession: networks.HostSession{HostID: h.cfg.ID, Epoch: h.currentEpoch()}, InstanceID: id})
}

// RunnerToken implements program.Host.
func (h *Host) RunnerToken(id structs.InstanceID) (string, error) {
	token, err := os.ReadFile(configDrives{h}.path(id) + tokenSuffix)
	if errors.Is(err, os.ErrNotExist) {
		return "", nil
	}
	return string(token), err
}

// Programs returns the service for the runners in the host's guests.
func (h *Host) Programs() *program.Service { return h.programs }

// commandOutput serves Client.CommandOutput.
func (c *Client) commandOutput(_ context.Context, req *jobs.OutputRequest) (*jobs.Output, error) {
	h, err := c.hostOf(req.HostID)
	if err != nil || c.cfg.Outputs == "" {
		return &jobs.Output{End: req.Offset}, err
	}
	return h.programs.Output(req.InstanceID, req.Offset)
}

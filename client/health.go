package client

import (
	"context"
	"slices"

	"github.com/kilonova-cloud/kilonova/client/health"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

// newChecker returns a checker for the ports in one stream of networks. The caller must close it.
func (h *Host) newChecker(epoch uint64, probe health.Probe) *health.Checker {
	logger := h.c.logger.With("host", h.cfg.Name)
	return health.New(probe, logger, func(ctx context.Context, all []commands.HealthReport) {
		for part := range slices.Chunk(all, maxReport) {
			// Delivery fails when the session has ended. The next one has another checker.
			_ = deliver(ctx, h, "Guest.Health", &commands.HealthRequest{HostID: h.cfg.ID, Epoch: epoch, Reports: part})
		}
	})
}

// check is the health.Probe of real guests.
func (h *Host) check(ctx context.Context, t health.Target, c networks.Check) (failure string, err error) {
	if c.Program != "" {
		return h.programs.Probe(ctx, t, c)
	}
	return health.Connect(h.network.Dial)(ctx, t, c)
}

// fakeCheck is the health.Probe of hosts whose guests have no network. It asks a server each time, because
// no stream has the changes of metadata.
func (h *Host) fakeCheck(ctx context.Context, t health.Target, c networks.Check) (failure string, err error) {
	if c.Program != "" { // a simulated command runs
		return "", nil
	}
	guest, err := h.fetchGuest(ctx, t.InstanceID)
	if err == nil && guest.Metadata["fake_check"] == "fail" {
		failure = "its metadata has fake_check=fail"
	}
	return failure, err
}

package cluster

import (
	"context"
	"fmt"

	"golang.org/x/sync/errgroup"

	"github.com/kilonova-cloud/kilonova/nomadlike/duty"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
)

// maxMeasuredHosts is the number of hosts that the leader asks for their traffic at a time.
const maxMeasuredHosts = 16

// measureVolumes records the traffic of the volumes on all hosts that are up. A host that fails does not
// keep the others from being asked.
func (s *Server) measureVolumes(ctx context.Context) error {
	r := s.store.Snapshot()
	var hosts errgroup.Group
	hosts.SetLimit(maxMeasuredHosts)
	for h := range instances.Hosts(r) {
		if h.Status != instances.HostUp || instances.GetHostUsage(r, h.ID).Instances == 0 {
			continue
		}
		measure := func() error {
			t, err := callHost[volumes.HostTraffic](ctx, s, h.ID, guestCallTimeout, "Client.VolumeTraffic",
				&volumes.TrafficQuery{HostID: h.ID})
			if err == nil && len(t.Samples) > 0 {
				_, err = volumes.TrafficRecord.Propose(ctx, asLeader{s},
					&volumes.TrafficRequest{HostID: h.ID, Samples: t.Samples, Now: now()})
			}
			if err != nil {
				return fmt.Errorf("measure the volumes on host %s: %w", h.Name, err)
			}
			return nil
		}
		hosts.Go(func() error { return duty.Guard(ctx, measure) })
	}
	return hosts.Wait()
}

package network

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Ping asks the guests of ports for their addresses by ARP and NDP, and returns the ports that have answered
// within a second. The frames pass only the tap devices, so no filter sees them.
func (a *Agent) Ping(ctx context.Context, ports []networks.PortAddresses) ([]structs.PortID, error) {
	var plane *dataplane
	if !a.locked(func() bool { plane = a.plane; return true }) {
		return nil, structs.Errorf(structs.KindUnavailable, "%w", errClosed)
	}
	alive, errs := make([]structs.PortID, len(ports)), make([]error, len(ports))
	var wg sync.WaitGroup
	for i, p := range ports {
		if s, known := a.Status(p.ID); known && s.Failed == "" && !s.AdminDown {
			wg.Go(func() {
				var answered bool
				if answered, errs[i] = plane.ping(ctx, &s, p.Addresses); answered {
					alive[i] = p.ID
				}
			})
		}
	}
	wg.Wait()
	return slices.DeleteFunc(alive, func(id structs.PortID) bool { return id == "" }), errors.Join(errs...)
}

package network

import (
	"errors"
	"fmt"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Replug takes the tap devices of ports off their bridges, and then builds all networks of the host as the
// view has them. The devices stay, because a guest cannot open another one.
func (a *Agent) Replug(ports []networks.PortAddresses) error {
	a.build.Lock()
	defer a.build.Unlock()
	if a.plane == nil || a.view == nil {
		return structs.Errorf(structs.KindUnavailable, "%w", errClosed)
	}
	var errs []error
	for _, p := range ports {
		if s, known := a.Status(p.ID); known {
			errs = append(errs, a.plane.unplugTap(s.Device))
		}
	}
	_ = a.compare(false) // failures are in the status of their ports
	for _, p := range ports {
		if s, known := a.Status(p.ID); !known {
			errs = append(errs, fmt.Errorf("the host has not received port %s", p.ID))
		} else if s.Failed != "" {
			errs = append(errs, fmt.Errorf("port %s: %s", p.ID, s.Failed))
		}
	}
	if err := errors.Join(errs...); err != nil {
		return structs.Errorf(structs.KindUnavailable, "%w", err)
	}
	return nil
}

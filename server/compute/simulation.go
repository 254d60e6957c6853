package compute

import (
	"context"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/whatif"
)

// maxSimulations is how many simulations a server runs at a time. Each keeps one processor busy.
const maxSimulations = 2

// Simulate calls run with a simulation of the newest state, and with a context that ends after
// SimulationTime. It returns KindBusy at once if two other calls are running. It authorizes nothing.
func (s *Service) Simulate(ctx context.Context, run func(context.Context, *whatif.Simulation) error) error {
	select {
	case s.simulations <- struct{}{}:
		defer func() { <-s.simulations }()
		return s.simulate(ctx, run)
	default:
		return structs.Errorf(structs.KindBusy, "The server runs %d simulations, which is the limit. Try again later.",
			maxSimulations)
	}
}

func (s *Service) simulate(ctx context.Context, run func(context.Context, *whatif.Simulation) error) error {
	rd, err := s.core.Read(ctx)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, s.SimulationTime)
	defer cancel()
	return run(ctx, whatif.New(rd, s.Time()))
}

package whatif

import (
	"context"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/scheduler"
)

// maxRoom ends the count for a flavor that needs next to nothing.
const maxRoom = 1_000_000

// LimitQuota is Room.Limit if the quota ends before the hosts do.
const LimitQuota = "quota"

// Room says how many more instances of one kind fit.
type Room struct {
	Count int
	// Limit is what ends first on most hosts: a resource class, the name of a filter, or LimitQuota.
	Limit   string
	Partial bool // the count was cut short, so more may fit
}

// Room counts the instances like model that fit, and changes nothing. The quota counts if the model has a
// project. The model must not have a server group.
func (s *Simulation) Room(ctx context.Context, model *instances.Instance) (Room, error) {
	planner, err := s.scheduler()
	if err != nil {
		return Room{}, err
	}
	most, req := maxRoom, scheduler.BuildRequest(model)
	if model.ProjectID != "" {
		most = int(instances.QuotaAllows(s.State(), model, maxRoom))
	}
	var room Room
	n, misses := planner.Fill(&req, func(n int) bool {
		switch {
		case n == maxRoom || ctx.Err() != nil:
			room.Partial = true
		case n == most:
			room.Limit = LimitQuota
		}
		return room == Room{}
	}, func(h *instances.Host) bool { return req.Zone != "" && h.Zone != req.Zone })
	room.Count = n
	hosts := map[string]int{}
	for _, m := range misses {
		if len(m.Filters) > len(misses[0].Filters) {
			break
		}
		if ok, _ := m.Host.Schedulable(); ok || room.Limit == "" {
			if hosts[m.Limit]++; hosts[m.Limit] > hosts[room.Limit] {
				room.Limit = m.Limit
			}
		}
	}
	return room, nil
}

package native

import (
	"math"
	"net/http"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/moves"
	"github.com/kilonova-cloud/kilonova/nomadlike/event"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/maintenance"
)

func (s *service) rebalanceRoutes() []httpapi.Route {
	return []httpapi.Route{
		{Method: http.MethodGet, Path: "/rebalance", Rule: httpapi.Admin("kilonova:rebalance:show"), Query: showQuery,
			Handler: s.showRebalance,
			Doc:     doc("getRebalance", "Show the last cycle of the rebalancer", api.Rebalance{})},
		{Method: http.MethodGet, Path: "/rebalance/plan", Rule: maintenance.RulePlanRebalance, Query: noQuery,
			Handler: s.planRebalance,
			Doc:     doc("planRebalance", "Simulate a cycle of the rebalancer", api.Rebalance{})},
		{Method: http.MethodPut, Path: "/rebalance", Rule: maintenance.RuleRebalance, Query: noQuery,
			Doc: doc("runRebalance", "Run one cycle of the rebalancer", api.Rebalance{}),
			Handler: func(r *httpapi.Request) (any, error) {
				return s.viewRebalance(s.opts.Maintenance.Rebalance(r.Context(), r.Caller))
			}},
		{Method: http.MethodPut, Path: "/rebalance/resume", Rule: maintenance.RuleRebalance, Query: noQuery,
			Doc: doc("resumeRebalance", "Let the zones go on that failed moves have stopped", api.Rebalance{}),
			Handler: func(r *httpapi.Request) (any, error) {
				return s.viewRebalance(s.opts.Maintenance.ResumeRebalance(r.Context(), r.Caller))
			}},
	}
}

func (s *service) showRebalance(r *httpapi.Request) (any, error) {
	st, err := view(r, event.Want{Table: "rebalance"})
	if err != nil {
		return nil, err
	}
	return s.viewRebalance(moves.GetRebalance(st), nil)
}

func (s *service) planRebalance(r *httpapi.Request) (any, error) {
	record, index, err := s.opts.Maintenance.PlanRebalance(r.Context(), r.Caller)
	v, err := s.viewRebalance(record, err)
	v.Index = index
	return v, err
}

// viewRebalance converts a record, unless there is an error.
func (s *service) viewRebalance(record *moves.Rebalance, err error) (api.Rebalance, error) {
	if err != nil {
		return api.Rebalance{}, err
	}
	tenths := func(load float64) float64 { return math.Round(10*load) / 10 }
	change := func(e moves.Endpoint) api.LoadChange {
		return api.LoadChange{Host: e.Host, Before: tenths(e.Before), After: tenths(e.After)}
	}
	v := api.Rebalance{Mode: s.opts.Maintenance.Settings().Mode, At: stamp(record.At), Partial: record.Partial,
		Zones: []api.RebalanceZone{}, Moves: []api.RebalanceMove{}}
	for _, z := range record.Zones {
		zone := api.RebalanceZone{Name: z.Name, MeanLoad: tenths(z.Mean), Overloaded: []api.OverloadedHost{},
			Rests: z.Rests, Failures: z.Failures, LastError: z.LastError, Stopped: maintenance.Stopped(&z)}
		for _, o := range z.Overloaded {
			zone.Overloaded = append(zone.Overloaded,
				api.OverloadedHost{Host: o.Host, Load: tenths(o.Load), Cycles: o.Cycles, Sheds: o.Sheds})
		}
		v.Zones = append(v.Zones, zone)
	}
	for _, m := range record.Moves {
		v.Moves = append(v.Moves, api.RebalanceMove{InstanceID: string(m.InstanceID), Name: m.Name,
			From: change(m.From), To: change(m.To), Live: m.Live, CopyGiB: m.CopyGiB, Reason: m.Reason,
			Status: string(m.Status), Error: m.Error})
	}
	return v, nil
}

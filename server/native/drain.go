package native

import (
	"cmp"
	"net/http"
	"slices"
	"time"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/moves"
	"github.com/kilonova-cloud/kilonova/nomadlike/event"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
	"github.com/kilonova-cloud/kilonova/server/httpapi/schema"
	"github.com/kilonova-cloud/kilonova/server/maintenance"
)

const drainOptions = `"reason": {"type": "string", "maxLength": 255}, "no_restart": {"type": "boolean"},
	"volumes": {"type": "boolean"}, "parallel": {"type": "integer", "minimum": 1, "maximum": 100},
	"deadline": {"type": "string", "maxLength": 40}`

var (
	drainSchema = schema.Must(`{"type": "object", "additionalProperties": false, "properties": {` + drainOptions + `,
		"other_hosts": {"type": "array", "maxItems": 999, "items": ` + someText + `}}}`)
	drainPlanSchema = schema.Must(`{"type": "object", "additionalProperties": false, "required": ["hosts"],
		"properties": {` + drainOptions + `,
		"hosts": {"type": "array", "minItems": 1, "maxItems": 1000, "items": ` + someText + `}}}`)
)

func (s *service) drainRoutes() []httpapi.Route {
	const path = "/hosts/{id}/drain"
	return []httpapi.Route{
		{Method: http.MethodPut, Path: path, Rule: maintenance.RuleDrain, Query: noQuery, Body: drainSchema,
			Status: http.StatusAccepted, Handler: s.drain,
			Doc: doc("drainHost", "Disable hosts, and begin to move their instances away", api.Drain{})},
		{Method: http.MethodGet, Path: path, Rule: httpapi.Admin("kilonova:hosts:drain:show"), Query: showQuery,
			Handler: showDrain,
			Doc:     doc("getDrain", "Show the last drain of a host", api.Drain{})},
		{Method: http.MethodDelete, Path: path, Rule: maintenance.RuleDrain, Query: noQuery,
			Status: http.StatusAccepted, Handler: s.cancelDrain,
			Doc: doc("cancelDrain", "End a drain after its present moves", api.Drain{})},
		{Method: http.MethodPut, Path: "/drain/plan", Rule: maintenance.RulePlanDrain, Query: noQuery,
			Body: drainPlanSchema, Handler: s.planDrain,
			Doc: doc("planDrain", "Simulate a drain", api.DrainPlan{})},
	}
}

// maxDeadline keeps the time of a deadline far from an overflow.
const maxDeadline = 365 * 24 * time.Hour

// drainSpec decodes the body of a drain or its plan.
func drainSpec(r *httpapi.Request) (maintenance.DrainSpec, error) {
	var in struct {
		api.DrainOptions
		Hosts      []string `json:"hosts"`
		OtherHosts []string `json:"other_hosts"`
	}
	if err := body.Unmarshal(r.Body, &in); err != nil {
		return maintenance.DrainSpec{}, httpapi.BadRequest("invalid request: %v", err)
	}
	deadline, err := time.ParseDuration(cmp.Or(in.Deadline, maintenance.DefaultDeadline.String()))
	if err != nil || deadline < 0 || deadline > maxDeadline {
		return maintenance.DrainSpec{}, httpapi.BadRequest(
			`invalid deadline %q (want a duration up to a year, for example "1h", or "0s" for never)`, in.Deadline)
	}
	if in.Hosts == nil {
		in.Hosts = append([]string{r.Vars["id"]}, in.OtherHosts...)
	}
	return maintenance.DrainSpec{Hosts: in.Hosts, Reason: in.Reason, NoRestart: in.NoRestart, Volumes: in.Volumes,
		Parallel: in.Parallel, Deadline: deadline}, nil
}

func (s *service) drain(r *httpapi.Request) (any, error) {
	spec, err := drainSpec(r)
	if err != nil {
		return nil, err
	}
	if err := s.opts.Maintenance.Drain(r.Context(), r.Caller, spec); err != nil {
		return nil, err
	}
	return showDrain(r)
}

func (s *service) cancelDrain(r *httpapi.Request) (any, error) {
	if err := s.opts.Maintenance.CancelDrain(r.Context(), r.Caller, r.Vars["id"]); err != nil {
		return nil, err
	}
	return showDrain(r)
}

func showDrain(r *httpapi.Request) (any, error) {
	want := event.Want{Table: "drains", ID: r.Vars["id"]}
	if h := compute.FindHost(r.Core.Stale(), want.ID); h != nil {
		want.ID = string(h.ID)
	}
	st, err := view(r, want)
	if err != nil {
		return nil, err
	}
	d, err := maintenance.FindDrain(st, r.Vars["id"])
	if err != nil {
		return nil, err
	}
	return viewDrain(st, d, 0), nil
}

func (s *service) planDrain(r *httpapi.Request) (any, error) {
	spec, err := drainSpec(r)
	if err != nil {
		return nil, err
	}
	plan, err := s.opts.Maintenance.PlanDrain(r.Context(), r.Caller, spec)
	if err != nil {
		return nil, err
	}
	v := api.DrainPlan{Index: plan.Index, Complete: true, Partial: plan.Partial}
	for _, id := range plan.Hosts {
		d := moves.GetDrain(plan.After, id)
		v.Drains = append(v.Drains, viewDrain(plan.After, d, plan.Index))
		v.Complete = v.Complete && d.Status == moves.DrainComplete
	}
	return v, nil
}

// viewDrain converts a drain, without the items that were done at the log index since.
func viewDrain(st state.Reader, d *moves.Drain, since uint64) api.Drain {
	v := api.Drain{HostID: string(d.HostID), Host: instances.GetHost(st, d.HostID).Name, Status: string(d.Status),
		Reason: d.Reason, NoRestart: d.NoRestart, MovesVolumes: d.Volumes, Parallel: d.Parallel,
		Deadline: stamp(d.Deadline), StartedAt: stamp(d.StartedAt), EndedAt: stamp(d.EndedAt),
		Instances: []api.DrainItem{}, Volumes: []api.DrainItem{}}
	byChange := func(a, b *moves.Item) int { return cmp.Compare(a.ModifyIndex, b.ModifyIndex) }
	for _, it := range slices.SortedStableFunc(moves.Items(st, d.HostID), byChange) {
		item := api.DrainItem{ID: it.ID, Name: it.Name, ProjectID: string(it.ProjectID), State: string(it.State),
			Reason: it.Reason, Host: it.Host, Moved: it.Moved, NotLive: it.NotLive, Job: it.Job, CopyGiB: it.CopyGiB}
		switch {
		case it.State == moves.Done && it.ModifyIndex <= since:
		case it.Volume:
			v.Volumes = append(v.Volumes, item)
		default:
			v.Instances = append(v.Instances, item)
		}
	}
	return v
}

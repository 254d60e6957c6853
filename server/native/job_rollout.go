package native

import (
	"net/http"
	"strings"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/regions"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
	"github.com/kilonova-cloud/kilonova/server/httpapi/schema"
	"github.com/kilonova-cloud/kilonova/server/job"
)

var jobPlanQuery = onlyParameter(`"images_from": {"type": "string"}`)

func onlyParameter(property string) *schema.Schema {
	return schema.Must(`{"type": "object", "additionalProperties": false, "properties": {` + property + `}}`)
}

func (s *service) rolloutRoutes() []httpapi.Route {
	const path, boolean = "/jobs/{name}/rollout", `{"type": "string", "enum": ["true", "false", ""]}`
	return []httpapi.Route{
		{Method: http.MethodGet, Path: path, Rule: httpapi.ReaderOrAdmin("kilonova:jobs:rollout"),
			Query: onlyParameter(projectParameter + `, "stale": ` + boolean), Handler: inProject(showRollout),
			Doc: doc("getRollout", "Show the newest rollout of a job", api.Rollout{})},
		{Method: http.MethodPut, Path: path, Rule: job.RuleRun, Query: noQuery, Body: schemaOf[api.RolloutSpec](),
			Handler: s.runRollout,
			Doc:     doc("runRollout", "Begin to submit a job to several regions", api.Rollout{})},
		{Method: http.MethodDelete, Path: path, Rule: job.RuleStop, Status: http.StatusAccepted,
			Query: onlyParameter(projectParameter + `, "purge": ` + boolean),
			Doc:   doc("cancelRollout", "End the rollout of a job", nil),
			Handler: inProject(func(r *httpapi.Request) (any, error) {
				return nil, s.opts.Jobs.CancelRollout(r.Context(), r.Caller, r.Vars["name"], flag(r, "purge"))
			})}}
}

func (s *service) runRollout(r *httpapi.Request) (any, error) {
	spec := &api.RolloutSpec{Name: r.Vars["name"]}
	if err := body.Unmarshal(r.Body, spec); err != nil {
		return nil, httpapi.BadRequest("invalid rollout: %v", err)
	}
	if spec.Name != r.Vars["name"] {
		return nil, httpapi.BadRequest("the job has the name %.80q (want that of the path)", spec.Name)
	}
	if err := s.opts.Jobs.RunRollout(r.Context(), r.Caller, spec); err != nil {
		return nil, err
	}
	return showRollout(r)
}

func showRollout(r *httpapi.Request) (any, error) {
	st, err := view(r)
	if err != nil {
		return nil, err
	}
	o, err := jobs.FindRollout(st, jobs.Key{ProjectID: r.Caller.ProjectID, Job: r.Vars["name"]})
	if err != nil {
		return nil, err
	}
	v := api.Rollout{ID: o.ID, Job: o.Job, ProjectID: string(o.ProjectID), UserID: string(o.Owner.UserID),
		Region: regions.Own(st), Status: string(o.Stage), Reason: o.Reason, MaxParallel: o.MaxParallel,
		OnFailure: "stop", CreatedAt: stamp(o.CreatedAt), UpdatedAt: stamp(o.UpdatedAt)}
	if o.Revert {
		v.OnFailure = "revert"
	}
	for i, p := range o.Regions {
		v.Regions = append(v.Regions, api.RolloutRegion{Name: o.Targets[i].Region, Status: string(p.Stage),
			Reason: p.Reason, Version: p.Version})
	}
	return v, nil
}

// markOf returns the parameter rollout, ID@REGION@TARGET@..., whose form runQuery has checked, or nil.
func markOf(r *httpapi.Request) *jobs.RolloutMark {
	parts := strings.Split(r.Query().Get("rollout"), "@")
	if len(parts) < 3 {
		return nil
	}
	return &jobs.RolloutMark{ID: parts[0], Region: parts[1], Regions: parts[2:]}
}

func viewMark(m *jobs.RolloutMark) *api.RolloutMark {
	if m == nil {
		return nil
	}
	return &api.RolloutMark{ID: m.ID, Region: m.Region, Regions: m.Regions, Version: m.Version, Run: m.Run}
}

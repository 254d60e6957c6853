package native

import (
	"net/http"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/event"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
	"github.com/kilonova-cloud/kilonova/server/httpapi/schema"
	"github.com/kilonova-cloud/kilonova/server/job"
)

func (s *service) jobRoutes() []httpapi.Route {
	get, put, show := http.MethodGet, http.MethodPut, httpapi.ReaderOrAdmin("kilonova:jobs:show")
	return []httpapi.Route{
		{Method: get, Path: "/jobs", Rule: httpapi.ReaderOrAdmin("kilonova:jobs:list"), Query: jobsQuery,
			Handler: listJobs},
		{Method: get, Path: "/jobs/{name}", Rule: show, Query: showQuery, Handler: showJob},
		{Method: get, Path: "/jobs/{name}/slots", Rule: show, Query: listQuery, Handler: listSlots},
		{Method: put, Path: "/jobs/{name}", Rule: job.RuleRun, Query: noQuery, Body: jobSchema, Handler: s.runJob},
		{Method: put, Path: "/jobs/{name}/scale", Rule: job.RuleScale, Query: noQuery, Body: scaleSchema,
			Handler: s.scaleJob},
		{Method: http.MethodDelete, Path: "/jobs/{name}", Rule: job.RuleStop, Query: purgeQuery,
			Status: http.StatusAccepted, Handler: s.stopJob},
	}
}

// The schema of a job has only its form. job.Validate checks the values, and reports all mistakes.
var (
	jobSchema = schema.Must(`{"type": "object", "additionalProperties": false, "properties": {
		"name": {"type": "string"}, "type": {"type": "string"}, "groups": {"type": ["array", "null"], "items": {
			"type": "object", "additionalProperties": false, "properties": {
			"name": {"type": "string"}, "count": {"type": "integer"}, "flavor": {"type": "string"},
			"image": {"type": "string"}, "key": {"type": "string"}, "user_data": {"type": "string"},
			"on_partition": {"type": "string"}, "config_drive": {"type": "boolean"},
			"root_volume": {"type": "integer"}, "tags": {"type": "array", "items": {"type": "string"}},
			"metadata": {"type": "object", "additionalProperties": {"type": "string"}},
			"hints": {"type": "object", "additionalProperties": {"type": "string"}},
			"networks": {"type": "array", "items": {"type": "object", "additionalProperties": false, "properties": {
				"name": {"type": "string"}, "security_groups": {"type": "array", "items": {"type": "string"}}}}},
			"repair": {"type": "object", "additionalProperties": false, "properties": {
				"restarts": {"type": "integer"}, "delay": {"type": "string"}, "max_delay": {"type": "string"}}}}}}}}`)
	scaleSchema = schema.Must(`{"type": "object", "additionalProperties": false, "required": ["count"],
		"properties": {"group": {"type": "string"}, "count": {"type": "integer"}}}`)

	jobsQuery = querySchema(paging +
		`"project": {"type": "string"}, "all_projects": {"type": "string", "enum": ["true", "false", ""]},`)
	purgeQuery = schema.Must(`{"type": "object", "additionalProperties": false, "properties": {
		"purge": {"type": "string", "enum": ["true", "false", ""]}}}`)
	noQuery = schema.Must(`{"type": "object", "additionalProperties": false}`)
)

func viewJob(j *jobs.Job) *api.Job {
	return &api.Job{Name: j.Job, ProjectID: string(j.ProjectID), UserID: string(j.Owner.UserID), Goal: string(j.Goal),
		Version: j.Version, CreatedAt: stamp(j.CreatedAt), UpdatedAt: stamp(j.UpdatedAt)}
}

// viewJobWithSlots adds the groups, and what the slots say about the job.
func viewJobWithSlots(st state.Reader, j *jobs.Job) *api.Job {
	v, available := viewJob(j), map[string]int{}
	v.Index, v.Slots = st.Index(), map[string]int{}
	changing, degraded := false, false
	for s := range jobs.Slots(st, j.Key) {
		v.Slots[string(s.State)]++
		switch s.State {
		case jobs.SlotAvailable:
			available[s.Group]++
		case jobs.SlotPending, jobs.SlotStarting, jobs.SlotChanging:
			changing = true
		case jobs.SlotStopped:
		default:
			degraded = true
		}
	}
	switch {
	case changing:
		v.Status = api.JobChanging
	case degraded:
		v.Status = api.JobDegraded
	case j.Goal == jobs.Running:
		v.Status = api.JobAvailable
	default:
		v.Status = api.JobStopped
	}
	for _, g := range jobs.CurrentVersion(st, j).Groups {
		count, _ := j.Count(g.Name)
		v.Groups = append(v.Groups, api.JobGroup{Name: g.Name, Count: count, Available: available[g.Name],
			FlavorID: string(g.Template.FlavorID), ImageID: string(g.Template.ImageID)})
	}
	return v
}

func viewSlot(s *jobs.Slot) *api.Slot {
	return &api.Slot{Name: s.Name(), ProjectID: string(s.ProjectID), Job: s.Job, Group: s.Group, Index: s.Index,
		Version: s.Version, InstanceID: string(s.InstanceID), State: string(s.State), Reason: s.Reason}
}

// jobEvents selects the events of jobs and their slots; "" is any project or job.
func jobEvents(project, name string) []event.Want {
	return []event.Want{{Table: "jobs", Project: project, ID: name}, {Table: "job_slots", Project: project, ID: name}}
}

func listJobs(r *httpapi.Request) (any, error) {
	p, err := r.Page()
	if err != nil {
		return nil, err
	}
	project, all, err := requestedProject(r)
	if err != nil {
		return nil, err
	}
	st, err := view(r, jobEvents(projectKey(project, all), "")...)
	if err != nil {
		return nil, err
	}
	source := jobs.OfProject(st, project)
	if all {
		source = jobs.All(st)
	}
	found, err := httpapi.Paginate(source, p, func(j *jobs.Job) string { return string(j.ProjectID) + "/" + j.Job })
	if err != nil {
		return nil, err
	}
	out := make([]*api.Job, len(found))
	for i, j := range found {
		out[i] = viewJobWithSlots(st, j)
	}
	return page(r, "jobs", out, p, func(j *api.Job) string { return j.ProjectID + "/" + j.Name }), nil
}

// jobOfPath returns the job that the path names, after the wait of a blocking query.
func jobOfPath(r *httpapi.Request) (state.Reader, *jobs.Job, error) {
	st, err := view(r, jobEvents(projectKey(r.Caller.ProjectID, false), r.Vars["name"])...)
	if err != nil {
		return nil, nil, err
	}
	j, err := job.Find(st, r.Caller, r.Vars["name"])
	return st, j, err
}

func showJob(r *httpapi.Request) (any, error) {
	st, j, err := jobOfPath(r)
	if err != nil {
		return nil, err
	}
	return viewJobWithSlots(st, j), nil
}

func listSlots(r *httpapi.Request) (any, error) {
	p, err := r.Page()
	if err != nil {
		return nil, err
	}
	st, j, err := jobOfPath(r)
	if err != nil {
		return nil, err
	}
	found, err := httpapi.Paginate(jobs.Slots(st, j.Key), p, (*jobs.Slot).Name)
	if err != nil {
		return nil, err
	}
	out, admin := make([]*api.Slot, len(found)), r.Caller.IsAdmin()
	for i, s := range found {
		out[i] = viewSlot(s)
		out[i].Addresses = []string{}
		for _, id := range s.Ports {
			if port := networks.GetPort(st, id); port != nil {
				for _, ip := range port.FixedIPs {
					out[i].Addresses = append(out[i].Addresses, ip.Address.String())
				}
			}
		}
		if ins := instances.GetInstance(st, s.InstanceID); ins != nil && admin {
			out[i].Host = ins.Host
		}
	}
	return page(r, "slots", out, p, func(s *api.Slot) string { return s.Name }), nil
}

func (s *service) runJob(r *httpapi.Request) (any, error) {
	spec := api.JobSpec{Name: r.Vars["name"]}
	if err := body.Unmarshal(r.Body, &spec); err != nil {
		return nil, httpapi.BadRequest("invalid job: %v", err)
	}
	if spec.Name != r.Vars["name"] {
		return nil, httpapi.BadRequest("the job has the name %.80q (want that of the path)", spec.Name)
	}
	if err := s.opts.Jobs.Run(r.Context(), r.Caller, &spec); err != nil {
		return nil, err
	}
	return showJob(r)
}

func (s *service) scaleJob(r *httpapi.Request) (any, error) {
	var req api.ScaleRequest
	if err := body.Unmarshal(r.Body, &req); err != nil {
		return nil, httpapi.BadRequest("invalid request: %v", err)
	}
	if err := s.opts.Jobs.Scale(r.Context(), r.Caller, r.Vars["name"], req.Group, req.Count); err != nil {
		return nil, err
	}
	return showJob(r)
}

func (s *service) stopJob(r *httpapi.Request) (any, error) {
	return nil, s.opts.Jobs.Stop(r.Context(), r.Caller, r.Vars["name"], flag(r, "purge"))
}

package native

import (
	"encoding/json"
	"fmt"
	"iter"
	"net/http"
	"reflect"
	"strconv"
	"strings"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/event"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
	"github.com/kilonova-cloud/kilonova/server/httpapi/schema"
	"github.com/kilonova-cloud/kilonova/server/job"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

func (s *service) jobRoutes() []httpapi.Route {
	get, put, show := http.MethodGet, http.MethodPut, httpapi.ReaderOrAdmin("kilonova:jobs:show")
	routes := []httpapi.Route{
		{Method: get, Path: "/jobs", Rule: httpapi.ReaderOrAdmin("kilonova:jobs:list"), Query: jobsQuery,
			Handler: listJobs,
			Doc:     doc("listJobs", "List jobs", pageOf[api.Job]("jobs"))},
		{Method: get, Path: "/jobs/{name}", Rule: show, Query: jobQuery, Handler: inProject(s.showWithWarnings),
			Doc: doc("getJob", "Show a job", api.Job{})},
		{Method: get, Path: "/jobs/{name}/slots", Rule: show, Query: partsQuery, Handler: inProject(listSlots),
			Doc: doc("listSlots", "List the slots of a job", pageOf[api.Slot]("slots"))},
		{Method: get, Path: "/jobs/{name}/slots/{slot}/log", Rule: job.RuleLog, Query: logQuery,
			Handler: inProject(s.slotLog),
			Doc:     doc("getSlotLog", "Read the output or the console of a slot", api.SlotLog{})},
		{Method: get, Path: "/jobs/{name}/logs", Rule: show, Query: partsQuery, Handler: inProject(listKeptLogs),
			Doc: doc("listKeptLogs", "List the logs that have outlasted their guests", pageOf[api.KeptLog]("logs"))},
		{Method: get, Path: "/jobs/{name}/source", Rule: job.RuleSource, Query: sourceQuery,
			Handler: inProject(showSource),
			Doc:     doc("getJobSource", "Show the file of a job's version", api.JobSource{})},
		{Method: get, Path: "/jobs/{name}/versions", Rule: show, Query: partsQuery, Handler: inProject(listVersions),
			Doc: doc("listJobVersions", "List the versions of a job", pageOf[api.JobVersion]("versions"))},
		{Method: get, Path: "/jobs/{name}/deployments", Rule: show, Query: partsQuery,
			Handler: inProject(listDeployments),
			Doc:     doc("listDeployments", "List the deployments of a job", pageOf[api.Deployment]("deployments"))},
		{Method: get, Path: "/jobs/{name}/runs", Rule: show, Query: partsQuery, Handler: inProject(listRuns),
			Doc: doc("listRuns", "List the runs of a batch job", pageOf[api.Run]("runs"))},
		{Method: put, Path: "/jobs/{name}", Rule: job.RuleRun, Query: runQuery, Body: jobSchema, Handler: s.runJob,
			Doc: doc("runJob", "Create, change or continue a job", api.Job{})},
		{Method: put, Path: "/jobs/{name}/plan", Rule: job.RulePlan, Query: jobPlanQuery, Body: jobSchema,
			Handler: s.planJob,
			Doc:     doc("planJob", "Tell what the submission of a job would do", api.JobPlan{})},
		{Method: put, Path: "/job-file", Rule: job.RulePlan, Query: noQuery, Body: jobFileSchema, Handler: s.parseJob,
			Doc: doc("parseJob", "Convert a plain job file to JSON", api.ParsedJob{})},
		jobAction("scale", job.RuleScale, s.scaleJob,
			doc("scaleJob", "Set the count of a group", api.Job{}), "count"),
		jobAction("revert", job.RuleRevert, s.revertJob,
			doc("revertJob", "Submit a copy of an earlier version", api.Job{})),
		jobAction("revert-plan", job.RulePlan, s.planRevert,
			doc("planJobRevert", "Tell what a revert would do", api.JobPlan{})),
		jobAction("renew", job.RuleRun, s.renewJob,
			doc("renewJobSecret", "Give a job the newest version of a secret", api.Job{}), "secret"),
		jobAction("restart", job.RuleRestart, s.restartJob,
			doc("restartJob", "Begin to restart slots", api.Job{})),
		jobAction("dispatch", job.RuleDispatch, s.dispatchJob,
			doc("dispatchJob", "Start a run of a batch job", api.Run{})),
		{Method: http.MethodDelete, Path: "/jobs/{name}", Rule: job.RuleStop, Query: purgeQuery,
			Status: http.StatusAccepted, Handler: inProject(s.stopJob),
			Doc: doc("stopJob", "Begin to delete the instances of a job", nil)},
	}
	for _, order := range []jobs.Order{jobs.Promote, jobs.Pause, jobs.Resume, jobs.Fail} {
		routes = append(routes, httpapi.Route{Method: put, Path: "/jobs/{name}/" + string(order), Rule: job.RuleOrder,
			Query: orderQuery,
			Doc:   doc(string(order)+"Deployment", "Tell the deployment of a job to "+string(order), api.Job{}),
			Handler: func(r *httpapi.Request) (any, error) {
				version, _ := strconv.ParseUint(r.Query().Get("version"), 10, 64) // 0 if there is none
				return changedJob(r, s.opts.Jobs.Order(r.Context(), r.Caller, r.Vars["name"], order, version))
			}})
	}
	return routes
}

const projectParameter = `"project": {"type": "string", "minLength": 1}`

var ruleAnyJob = httpapi.Admin("kilonova:jobs:any_project")

// inProject lets an administrator call a handler for the project in the query.
func inProject(handler func(*httpapi.Request) (any, error)) func(*httpapi.Request) (any, error) {
	return func(r *httpapi.Request) (any, error) {
		project := structs.ProjectID(r.Query().Get("project"))
		if project == "" || project == r.Caller.ProjectID {
			return handler(r)
		}
		if err := r.Authorize(ruleAnyJob, policy.Target{ProjectID: project}); err != nil {
			return nil, err
		}
		own := r.Caller.ProjectID
		defer func() { r.Caller.ProjectID = own }() // for the audit log
		r.Caller.ProjectID = project
		return handler(r)
	}
}

// jobAction returns the route below a job whose body is a T.
func jobAction[T any](name string, rule *policy.Rule, act func(*httpapi.Request, T) (any, error),
	about *httpapi.Doc, required ...string) httpapi.Route {
	return httpapi.Route{Method: http.MethodPut, Path: "/jobs/{name}/" + name, Rule: rule, Query: noQuery,
		Body: schemaOf[T](required...),
		Doc:  about,
		Handler: func(r *httpapi.Request) (any, error) {
			var request T
			if err := body.Unmarshal(r.Body, &request); err != nil {
				return nil, httpapi.BadRequest("invalid request: %v", err)
			}
			return act(r, request)
		}}
}

// schemaOf returns a schema with only the form of a type. The job service checks the values, and reports
// all mistakes.
func schemaOf[T any](required ...string) *schema.Schema {
	form := formOf(reflect.TypeFor[T]())
	if required != nil {
		form["required"] = required
	}
	text, _ := json.Marshal(form) // it has only texts
	return schema.Must(string(text))
}

func formOf(t reflect.Type) map[string]any {
	switch {
	case t == reflect.TypeFor[api.Amount]():
		return map[string]any{"type": []string{"string", "integer"}}
	case t == reflect.TypeFor[api.Command]():
		return map[string]any{"type": []string{"string", "array"}, "items": formOf(t.Elem())}
	case t == reflect.TypeFor[[]byte]():
		return map[string]any{"type": "string", "contentEncoding": "base64"}
	case t.Kind() == reflect.String || t == reflect.TypeFor[api.Time]():
		return map[string]any{"type": "string"}
	case t.Kind() == reflect.Bool:
		return map[string]any{"type": "boolean"}
	case t.Kind() == reflect.Pointer:
		return formOf(t.Elem())
	case t.Kind() == reflect.Slice:
		return map[string]any{"type": []string{"array", "null"}, "items": formOf(t.Elem())}
	case t.Kind() == reflect.Map:
		return map[string]any{"type": "object", "additionalProperties": formOf(t.Elem())}
	case t.Kind() != reflect.Struct:
		return map[string]any{"type": "integer"}
	}
	properties := map[string]any{}
	for field := range t.Fields() {
		name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
		properties[name] = formOf(field.Type)
	}
	return map[string]any{"title": t.Name(), "type": "object", "additionalProperties": false, "properties": properties}
}

var (
	jobSchema = schemaOf[api.JobSpec]()
	jobsQuery = querySchema(paging +
		`"project": {"type": "string"}, "all_projects": {"type": "string", "enum": ["true", "false", ""]},`)
	jobQuery   = querySchema(projectParameter + ",")
	partsQuery = querySchema(paging + projectParameter + ",")
	runQuery   = schema.Must(`{"type": "object", "additionalProperties": false, "properties": {
		"rollout": {"type": "string", "maxLength": 2000, "pattern": "^[0-9a-f-]{36}(@[^@]+){2,17}$"},
		"check_index": {"type": "string", "pattern": "^(0|[0-9]+:[0-9a-f]{8})?$"}}}`)
	purgeQuery = schema.Must(`{"type": "object", "additionalProperties": false, "properties": {` + projectParameter + `,
		"purge": {"type": "string", "enum": ["true", "false", ""]},
		"volumes": {"type": "string", "enum": ["true", "false", ""]}}}`)
	orderQuery = schema.Must(`{"type": "object", "additionalProperties": false, "properties": {
		"version": {"type": "string", "pattern": "^[1-9][0-9]{0,17}$"}}}`)
	noQuery = schema.Must(`{"type": "object", "additionalProperties": false}`)
)

// jobEvents selects the events of jobs and their parts; "" is any project or job.
func jobEvents(project, name string) (wants []event.Want) {
	for _, table := range []string{"jobs", "job_slots", "job_deployments", "job_runs"} {
		wants = append(wants, event.Want{Table: table, Project: project, ID: name})
	}
	return wants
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
		out[i] = viewWholeJob(st, j)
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

func (s *service) showWithWarnings(r *httpapi.Request) (any, error) {
	st, j, err := jobOfPath(r)
	if err != nil {
		return nil, err
	}
	v := viewWholeJob(st, j)
	if !httpapi.WantsStale(r.Request) { // the checks need a leader
		v.Warnings = s.opts.Jobs.Warnings(r.Context(), st, j)
	}
	return v, nil
}

func showJob(r *httpapi.Request) (any, error) {
	st, j, err := jobOfPath(r)
	if err != nil {
		return nil, err
	}
	return viewWholeJob(st, j), nil
}

// changedJob returns the job after a change, or the error of that.
func changedJob(r *httpapi.Request, err error) (any, error) {
	if err != nil {
		return nil, err
	}
	return showJob(r)
}

// listParts returns a page of the slots, versions, deployments or runs of a job.
func listParts[T, V any](r *httpapi.Request, key string, all func(state.Reader, jobs.Key) iter.Seq[T],
	id func(T) string, show func(state.Reader, *jobs.Job, T) V) (any, error) {
	p, err := r.Page()
	if err != nil {
		return nil, err
	}
	st, j, err := jobOfPath(r)
	if err != nil {
		return nil, err
	}
	found, err := httpapi.Paginate(all(st, j.Key), p, id)
	if err != nil {
		return nil, err
	}
	out := make([]V, len(found))
	for i, v := range found {
		out[i] = show(st, j, v)
	}
	return page(r, key, out, p, func(V) string { return id(found[len(found)-1]) }), nil
}

func listSlots(r *httpapi.Request) (any, error) {
	admin := r.Caller.IsAdmin()
	return listParts(r, "slots", jobs.Slots, (*jobs.Slot).Name,
		func(st state.Reader, j *jobs.Job, s *jobs.Slot) *api.Slot { return viewWholeSlot(st, j, s, admin) })
}

func listVersions(r *httpapi.Request) (any, error) {
	return listParts(r, "versions", jobs.Versions, func(v *jobs.Version) string { return fmt.Sprint(v.Number) },
		func(st state.Reader, _ *jobs.Job, v *jobs.Version) *api.JobVersion {
			return viewVersion(st, r.Caller, v)
		})
}

func listDeployments(r *httpapi.Request) (any, error) {
	return listParts(r, "deployments", jobs.Deployments, func(d *jobs.Deployment) string {
		return fmt.Sprint(d.Version)
	},
		func(_ state.Reader, _ *jobs.Job, d *jobs.Deployment) *api.Deployment { return viewDeployment(d) })
}

func listRuns(r *httpapi.Request) (any, error) {
	return listParts(r, "runs", jobs.Runs, func(run *jobs.Run) string { return fmt.Sprint(run.Number) },
		func(_ state.Reader, _ *jobs.Job, run *jobs.Run) *api.Run { return viewRun(run) })
}

func specOf(r *httpapi.Request) (*api.JobSpec, error) {
	spec := &api.JobSpec{Name: r.Vars["name"]}
	if err := body.Unmarshal(r.Body, spec); err != nil {
		return nil, httpapi.BadRequest("invalid job: %v", err)
	}
	if spec.Name != r.Vars["name"] {
		return nil, httpapi.BadRequest("the job has the name %.80q (want that of the path)", spec.Name)
	}
	return spec, nil
}

func (s *service) planJob(r *httpapi.Request) (any, error) {
	spec, err := specOf(r)
	if err != nil {
		return nil, err
	}
	return s.opts.Jobs.PlanWithCopies(r.Context(), r.Caller, spec, r.Query().Get("images_from"))
}

func (s *service) runJob(r *httpapi.Request) (any, error) {
	spec, err := specOf(r)
	if err != nil {
		return nil, err
	}
	number, err := s.opts.Jobs.RunMarked(r.Context(), r.Caller, spec, r.Query().Get("check_index"), markOf(r))
	if err != nil {
		return nil, err
	}
	st, j, err := jobOfPath(r)
	if err != nil {
		return nil, err
	}
	v := viewWholeJob(st, j)
	if v.Run = nil; jobs.GetRun(st, j.Key, number) != nil {
		v.Run = viewRun(jobs.GetRun(st, j.Key, number))
	}
	return v, nil
}

func (s *service) scaleJob(r *httpapi.Request, req api.ScaleRequest) (any, error) {
	return changedJob(r, s.opts.Jobs.Scale(r.Context(), r.Caller, r.Vars["name"], req.Group, req.Count))
}

func (s *service) revertJob(r *httpapi.Request, req api.RevertRequest) (any, error) {
	return changedJob(r, s.opts.Jobs.Revert(r.Context(), r.Caller, r.Vars["name"], req))
}

func (s *service) planRevert(r *httpapi.Request, req api.RevertRequest) (any, error) {
	if req.CheckIndex != "" {
		return nil, httpapi.BadRequest("a plan takes no check_index: it returns one")
	}
	return s.opts.Jobs.PlanRevert(r.Context(), r.Caller, r.Vars["name"], req.Version)
}

func (s *service) restartJob(r *httpapi.Request, req api.RestartRequest) (any, error) {
	return changedJob(r, s.opts.Jobs.Restart(r.Context(), r.Caller, r.Vars["name"], req))
}

func (s *service) dispatchJob(r *httpapi.Request, req api.DispatchRequest) (any, error) {
	run, err := s.opts.Jobs.Dispatch(r.Context(), r.Caller, r.Vars["name"], req)
	if err != nil {
		return nil, err
	}
	return viewRun(run), nil
}

func (s *service) stopJob(r *httpapi.Request) (any, error) {
	return nil, s.opts.Jobs.Stop(r.Context(), r.Caller, r.Vars["name"],
		api.StopOptions{Purge: flag(r, "purge"), Volumes: flag(r, "volumes")})
}

package native

import (
	"cmp"
	"net/http"
	"slices"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/usage"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/job"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

func usageRoutes() []httpapi.Route {
	const (
		span  = `"range": {"type": "string", "enum": ["1h", "24h", "30d"]}`
		order = `"sort": {"type": "string", "enum": ["cpu", "memory", "disk", "iops", "network"]},
			"limit": {"type": "string", "pattern": "^[0-9]{1,9}$"}`
		filter = projectParameter + `, "job": {"type": "string"}, "host": {"type": "string"},
			"all_projects": {"type": "string", "enum": ["true", "false", ""]}`
	)
	get := http.MethodGet
	guests, hosts := httpapi.ReaderOrAdmin("kilonova:instances:usage"), httpapi.Admin("kilonova:hosts:usage")
	return []httpapi.Route{
		{Method: get, Path: "/instances/{id}/metrics", Rule: guests, Query: onlyParameter(span),
			Handler: instanceHistory,
			Doc:     doc("getInstanceUsage", "Show the usage of an instance over time", api.UsageHistory{})},
		{Method: get, Path: "/jobs/{name}/metrics", Rule: guests, Query: onlyParameter(span + "," + projectParameter),
			Handler: inProject(jobHistory),
			Doc:     doc("getJobUsage", "Show the usage of a job's instances over time", api.UsageHistory{})},
		{Method: get, Path: "/hosts/{id}/metrics", Rule: hosts, Query: onlyParameter(span), Handler: hostHistory,
			Doc: doc("getHostUsage", "Show the usage of a host over time", api.UsageHistory{})},
		{Method: get, Path: "/usage/instances", Rule: guests, Query: onlyParameter(order + "," + filter),
			Handler: inProject(topInstances),
			Doc:     doc("topInstances", "List the busiest instances", api.UsageList{})},
		{Method: get, Path: "/usage/hosts", Rule: hosts, Query: onlyParameter(order), Handler: topHosts,
			Doc: doc("topHosts", "List the busiest hosts", api.UsageList{})},
	}
}

func requestedRange(r *httpapi.Request) string { return cmp.Or(r.Query().Get("range"), "1h") }

func instanceHistory(r *httpapi.Request) (any, error) {
	st, err := r.Core.Read(r.Context())
	if err != nil {
		return nil, err
	}
	id := structs.InstanceID(r.Vars["id"])
	i := instances.GetInstance(st, id)
	if i == nil || i.Deleted() || !r.Can(policy.SeeProject, policy.Target{ProjectID: i.ProjectID}) {
		return nil, instanceNotFound(id)
	}
	s := surveyHosts(r, st, byHost(i), requestedRange(r))
	return s.history(instanceUsage(st, i, s.guest(i), r.Caller.IsAdmin())), nil
}

func jobHistory(r *httpapi.Request) (any, error) {
	st, j, err := jobOfPath(r)
	if err != nil {
		return nil, err
	}
	members := instancesOfJob(st, j)
	s := surveyHosts(r, st, byHost(members...), requestedRange(r))
	row, sum := api.UsageRow{ID: j.Job, Name: j.Job, ProjectID: string(j.ProjectID)}, usage.Gap()
	for _, i := range members {
		row.CPUs += int64(i.Flavor.VCPUs)
		row.MemoryBytes += i.Flavor.MemoryMiB << 20
		sum.Add(s.guest(i).Use)
	}
	row.Usage = viewUsage(sum)
	return s.history(row), nil
}

func instancesOfJob(st state.Reader, j *jobs.Job) (all []*instances.Instance) {
	for slot := range jobs.Slots(st, j.Key) {
		if i := instances.GetInstance(st, slot.InstanceID); i != nil && !i.Deleted() {
			all = append(all, i)
		}
	}
	return all
}

func hostHistory(r *httpapi.Request) (any, error) {
	st, h, err := hostOfPath(r)
	if err != nil {
		return nil, err
	}
	s := surveyHosts(r, st, guestsByHost{h.ID: nil}, requestedRange(r))
	return s.history(hostUsage(h, s.reports[h.ID])), nil
}

func topInstances(r *httpapi.Request) (any, error) {
	st, err := r.Core.Read(r.Context())
	if err != nil {
		return nil, err
	}
	found, err := instancesForTop(r, st)
	if err != nil {
		return nil, err
	}
	s, admin := surveyHosts(r, st, byHost(found...), ""), r.Caller.IsAdmin()
	rows := make([]api.UsageRow, len(found))
	for n, i := range found {
		rows[n] = instanceUsage(st, i, s.guest(i), admin)
	}
	return s.top(r, rows, false), nil
}

func instancesForTop(r *httpapi.Request, st state.Reader) ([]*instances.Instance, error) {
	project, all, err := requestedProject(r)
	if err != nil {
		return nil, err
	}
	host, name := r.Query().Get("host"), r.Query().Get("job")
	switch {
	case host != "" && r.Caller.IsAdmin() && compute.FindHost(st, host) == nil:
		return nil, httpapi.NotFound("Host %s could not be found.", host)
	case name == "":
		return slices.Collect(instancesMatching(r, instanceCandidates(r, st, project, all, ""))), nil
	case all:
		return nil, httpapi.BadRequest("the parameter job conflicts with all_projects")
	}
	j, err := job.Find(st, r.Caller, name)
	if err != nil {
		return nil, err
	}
	return slices.Collect(instancesMatching(r, slices.Values(instancesOfJob(st, j)))), nil
}

func topHosts(r *httpapi.Request) (any, error) {
	st, err := r.Core.Read(r.Context())
	if err != nil {
		return nil, err
	}
	hosts := guestsByHost{}
	for h := range instances.Hosts(st) {
		hosts[h.ID] = nil
	}
	s := surveyHosts(r, st, hosts, "")
	rows := []api.UsageRow{}
	for h := range instances.Hosts(st) {
		rows = append(rows, hostUsage(h, s.reports[h.ID]))
	}
	return s.top(r, rows, true), nil
}

func instanceUsage(st state.Reader, i *instances.Instance, sample *usage.Sample, admin bool) api.UsageRow {
	row := api.UsageRow{Usage: viewUsage(sample.Use), ID: string(i.ID), Name: i.Name, ProjectID: string(i.ProjectID),
		CPUs: int64(i.Flavor.VCPUs), MemoryBytes: i.Flavor.MemoryMiB << 20, StartedAt: stamp(sample.StartedAt)}
	if slot := jobs.SlotOf(st, i.ID); slot != nil {
		row.Job = slot.Job
	}
	if admin {
		row.Host = i.Host
	}
	return row
}

func hostUsage(h *instances.Host, report usage.Report) api.UsageRow {
	sample := cmp.Or(report.Host, noSample)
	return api.UsageRow{Usage: viewUsage(sample.Use), ID: string(h.ID), Name: h.Name,
		CPUs: cmp.Or(sample.CPUs, h.Total.VCPUs), MemoryBytes: cmp.Or(sample.MemoryTotalBytes, h.Total.MemoryMiB<<20),
		StartedAt: stamp(sample.StartedAt), GuestsOnly: report.GuestsOnly}
}

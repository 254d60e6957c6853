package api

import (
	"cmp"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/compute/api/request"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

func (s *service) usageRoutes() []httpapi.Route {
	const usage = "/os-simple-tenant-usage"
	return []httpapi.Route{
		{Method: http.MethodGet, Path: usage, Rule: httpapi.Admin("os_compute_api:os-simple-tenant-usage:list"),
			Query: usageListQuery, Handler: s.listUsage},
		{Method: http.MethodGet, Path: usage + "/{id}",
			Rule: httpapi.ReaderOrAdmin("os_compute_api:os-simple-tenant-usage:show"), Query: usageQuery,
			Handler: s.showUsage},
	}
}

const usageParams = `"start": @text, "end": @text, "limit": {"x-min": 40, "type": ["integer", "string"], "pattern": "^[0-9]*$", "minimum": 0, "minLength": 1},
	"marker": {"x-min": 40, "type": "string"}`

var (
	usageListQuery = request.Schema(`{"type": "object", "x-closed-from": 75, "properties": {` + usageParams +
		`, "detailed": @text}}`)
	usageQuery = request.Schema(`{"type": "object", "x-closed-from": 75, "properties": {` + usageParams + `}}`)
)

// instanceUsage is what one instance used in a period.
type instanceUsage struct {
	EndedAt    *string            `json:"ended_at"`
	Flavor     string             `json:"flavor"`
	Hours      float64            `json:"hours"`
	InstanceID structs.InstanceID `json:"instance_id"`
	LocalGB    int64              `json:"local_gb"`
	MemoryMB   int64              `json:"memory_mb"`
	Name       string             `json:"name"`
	StartedAt  *string            `json:"started_at"`
	State      instances.VMState  `json:"state"`
	ProjectID  structs.ProjectID  `json:"tenant_id"`
	Uptime     int64              `json:"uptime"`
	VCPUs      int                `json:"vcpus"`
}

// projectUsage is what a project's instances used in a period.
type projectUsage struct {
	Instances *[]instanceUsage  `json:"server_usages,omitempty"`
	Start     string            `json:"start"`
	Stop      string            `json:"stop"`
	ProjectID structs.ProjectID `json:"tenant_id"`
	Hours     float64           `json:"total_hours"`
	LocalGB   float64           `json:"total_local_gb_usage"`
	MemoryMB  float64           `json:"total_memory_mb_usage"`
	VCPUs     float64           `json:"total_vcpus_usage"`
}

// stateTerminated is the state of deleted instances in usage reports.
const stateTerminated instances.VMState = "terminated"

// period is the time range of a usage report.
type period struct{ start, stop, now time.Time }

// periodOf reads start and end, which are the current time by default. An end in the future is
// replaced by the current time.
func (s *service) periodOf(r *httpapi.Request) (period, error) {
	p := period{now: s.Now().UTC()}
	q := r.Query()
	var err error
	if p.start, err = usageTime(q.Get("start"), p.now); err != nil {
		return p, err
	}
	// Nova reads the clock again for the end. So a request without start and end is valid and
	// covers an instant.
	if p.stop, err = usageTime(q.Get("end"), p.now.Add(time.Microsecond)); err != nil {
		return p, err
	}
	if !p.start.Before(p.stop) {
		return p, httpapi.BadRequest("Invalid start time. The start time cannot occur after the end time.")
	}
	if p.stop.After(p.now) {
		p.stop = p.now
	}
	return p, nil
}

func usageTime(text string, now time.Time) (time.Time, error) {
	if text == "" {
		return now, nil
	}
	if t, err := time.Parse("2006-01-02T15:04:05", text); err == nil { // accepts fractions of a second, too
		return t, nil
	}
	if t, err := time.Parse("2006-01-02 15:04:05", text); err == nil && strings.Contains(text, ".") {
		return t, nil
	}
	return now, httpapi.BadRequest("Invalid datetime string: Datetime is in invalid format")
}

// has reports whether an instance existed in the period. Instances that were never launched do not
// count.
func (p period) has(i *instances.Instance) bool {
	return !i.LaunchedAt.IsZero() && i.LaunchedAt.Time().Before(p.stop) &&
		(i.TerminatedAt.IsZero() || i.TerminatedAt.Time().After(p.start))
}

// usage returns what an instance used in the period. The instance has to have existed in it.
func (p period) usage(i *instances.Instance) instanceUsage {
	u := instanceUsage{EndedAt: body.Micros(i.TerminatedAt), Flavor: i.Flavor.Name, InstanceID: i.ID,
		LocalGB:  i.Flavor.RootGiB + i.Flavor.EphemeralGiB,
		MemoryMB: i.Flavor.MemoryMiB, Name: i.Name, StartedAt: body.Micros(i.LaunchedAt), State: i.VM,
		ProjectID: i.ProjectID, VCPUs: i.Flavor.VCPUs}
	from, to, until := i.LaunchedAt.Time(), p.stop, p.now
	if from.Before(p.start) {
		from = p.start
	}
	if !i.TerminatedAt.IsZero() {
		u.State, until = stateTerminated, i.TerminatedAt.Time()
		if until.Before(to) {
			to = until
		}
	}
	u.Hours = to.Sub(from).Hours()
	u.Uptime = int64(until.Sub(i.LaunchedAt.Time()) / time.Second)
	return u
}

// instancesIn returns a page of the instances that existed in the period, ordered by project and
// id. The project "" is all projects. It refuses a period for which records of deleted
// instances are gone. Clients can choose the page from 2.40 on.
func instancesIn(r *httpapi.Request, p period, project structs.ProjectID) ([]*instances.Instance, httpapi.Page, error) {
	page, err := r.Page()
	if err != nil {
		return nil, page, err
	}
	rd, err := r.Core.Read(r.Context())
	if err != nil {
		return nil, page, err
	}
	if since := instances.GetUsageHorizon(rd).Since; since != 0 && p.start.Before(since.Time()) {
		first := since.Time().Add(time.Second - 1).Format("2006-01-02T15:04:05")
		return nil, page, httpapi.BadRequest("Invalid start time. The records of deleted instances before %s are "+
			"gone: choose that time or a later one as the start.", first)
	}
	after, err := usageMarker(r, rd, page.Marker)
	if err != nil {
		return nil, page, err
	}
	projects := slices.Values([]structs.ProjectID{project})
	if project == "" {
		projects = instances.InstanceProjects(rd, after.ProjectID)
	}
	var found []*instances.Instance
	for id := range state.Until(r.Context(), projects) {
		if len(found) == page.Limit {
			break
		}
		limit := page.Limit - len(found)
		some := slices.Concat(p.projectPage(rd, id, after, limit), p.recordedPage(rd, id, after, limit))
		slices.SortFunc(some, byProject)
		found = append(found, some[:min(limit, len(some))]...)
	}
	return found, page, state.Interrupted(r.Context())
}

// indexCost is about how many instances can be read in the order of ids in the time that one takes through
// an index.
const indexCost = 8

// projectPage returns the first limit instances of a project that existed in the period and follow after.
// No index has a project's instances by id. So a large project is picked from all instances, as long as
// that is faster than reading and sorting the project.
func (p period) projectPage(rd state.Reader, project structs.ProjectID, after *instances.Instance,
	limit int) (found []*instances.Instance) {
	wanted := func(i *instances.Instance) bool { return i.ProjectID == project && p.has(i) && byProject(after, i) < 0 }
	if size := instances.CountInstances(rd, project); size > limit {
		from, budget := structs.InstanceID(""), size*indexCost
		if after.ProjectID == project {
			from = after.ID
		}
		for i := range instances.InstancesByID(rd, from) {
			if wanted(i) {
				found = append(found, i)
			}
			if budget--; budget == 0 || len(found) == limit {
				break
			}
		}
		if budget > 0 {
			return found
		}
	}
	found = slices.Collect(state.Where(instances.Instances(rd, project), wanted))
	found = slices.AppendSeq(found, state.Where(instances.DeletedInstances(rd, project), wanted))
	slices.SortFunc(found, byProject)
	return found[:min(limit, len(found))]
}

// recordedPage is projectPage for the instances of which only a usage record is left.
func (p period) recordedPage(rd state.Reader, project structs.ProjectID, after *instances.Instance,
	limit int) (found []*instances.Instance) {
	var from structs.InstanceID
	if after.ProjectID == project {
		from = after.ID
	}
	for u := range instances.UsageRecords(rd, project, from) {
		if len(found) == limit {
			break
		}
		// An orphan that was adopted is an instance again.
		if i := u.Instance(); p.has(i) && byProject(after, i) < 0 && instances.GetInstance(rd, u.ID) == nil {
			found = append(found, i)
		}
	}
	return found
}

// usageMarker returns the instance after which a page begins. Without a marker it precedes all others.
func usageMarker(r *httpapi.Request, rd state.Reader, marker string) (*instances.Instance, error) {
	if marker == "" {
		return &instances.Instance{}, nil
	}
	i := instances.GetInstance(rd, structs.InstanceID(marker))
	if u := instances.GetUsageRecord(rd, structs.InstanceID(marker)); i == nil && u != nil {
		i = u.Instance()
	}
	if i == nil || !r.Can(policy.SeeProject, policy.Target{ProjectID: i.ProjectID}) {
		return nil, httpapi.MarkerNotFound(marker)
	}
	return i, nil
}

func byProject(a, b *instances.Instance) int {
	return cmp.Or(cmp.Compare(a.ProjectID, b.ProjectID), cmp.Compare(a.ID, b.ID))
}

// sum adds up the usage of each project. The instances have to be ordered by project.
func (p period) sum(instances []*instances.Instance, detailed bool) []*projectUsage {
	list := []*projectUsage{}
	for _, i := range instances {
		if n := len(list); n == 0 || list[n-1].ProjectID != i.ProjectID {
			one := &projectUsage{Start: p.start.Format(body.MicrosLayout), Stop: p.stop.Format(body.MicrosLayout),
				ProjectID: i.ProjectID}
			if detailed {
				one.Instances = &[]instanceUsage{}
			}
			list = append(list, one)
		}
		u, sum := p.usage(i), list[len(list)-1]
		sum.Hours += u.Hours
		sum.LocalGB += float64(u.LocalGB) * u.Hours
		sum.MemoryMB += float64(u.MemoryMB) * u.Hours
		sum.VCPUs += float64(u.VCPUs) * u.Hours
		if detailed {
			*sum.Instances = append(*sum.Instances, u)
		}
	}
	return list
}

// withNext adds the link to the next page to a response, from 2.40 on.
func withNext(r *httpapi.Request, page httpapi.Page, instances []*instances.Instance, answer map[string]any,
	key string) any {
	if n := len(instances); n > 0 && r.Version >= 40 {
		if next := r.NextLinks(page, n, string(instances[n-1].ID)); next != nil {
			answer[key] = next
		}
	}
	return answer
}

func (s *service) listUsage(r *httpapi.Request) (any, error) {
	p, err := s.periodOf(r)
	if err != nil {
		return nil, err
	}
	instances, page, err := instancesIn(r, p, "")
	if err != nil {
		return nil, err
	}
	answer := map[string]any{"tenant_usages": p.sum(instances, r.Query().Get("detailed") == "1")}
	return withNext(r, page, instances, answer, "tenant_usages_links"), nil
}

// showUsage returns the usage of one project, or {} if there is none.
func (s *service) showUsage(r *httpapi.Request) (any, error) {
	project := structs.ProjectID(r.Vars["id"])
	if err := r.Authorize(r.Route.Rule, policy.Target{ProjectID: project}); err != nil {
		return nil, err
	}
	p, err := s.periodOf(r)
	if err != nil {
		return nil, err
	}
	instances, page, err := instancesIn(r, p, project)
	if err != nil {
		return nil, err
	}
	answer := map[string]any{"tenant_usage": struct{}{}}
	if sums := p.sum(instances, true); len(sums) > 0 {
		answer["tenant_usage"] = sums[0]
	}
	return withNext(r, page, instances, answer, "tenant_usage_links"), nil
}

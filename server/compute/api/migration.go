package api

import (
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/compute/api/request"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
	"github.com/kilonova-cloud/kilonova/server/internal/oslo"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

const (
	migrationPolicy       = "os_compute_api:servers:migrations:"
	migrationsIndexPolicy = "os_compute_api:os-migrations:index"
)

// migrationRoutes returns the routes of migration records: the list of all migrations, and the live
// migrations of one instance.
func (s *service) migrationRoutes() []httpapi.Route {
	return []httpapi.Route{
		{Method: http.MethodGet, Path: "/os-migrations", Rule: httpapi.ManagerOrAdmin(migrationsIndexPolicy),
			Query: migrationListQuery, Handler: s.listMigrations},
		{Method: http.MethodGet, Path: "/servers/{server_id}/migrations", Min: 23,
			Rule: httpapi.ManagerOrAdmin(migrationPolicy + "index"), Query: migrationQuery,
			Handler: s.listLiveMigrations},
		{Method: http.MethodGet, Path: "/servers/{server_id}/migrations/{id}", Min: 23,
			Rule: httpapi.Admin(migrationPolicy + "show"), Query: migrationQuery,
			Handler: s.showLiveMigration},
		{Method: http.MethodDelete, Path: "/servers/{server_id}/migrations/{id}", Min: 24,
			Rule:   compute.RuleAbortMigration,
			Status: http.StatusAccepted, Handler: s.abortLiveMigration},
		{Method: http.MethodPost, Path: "/servers/{server_id}/migrations/{id}/action", Action: "force_complete",
			Min: 22, Status: http.StatusAccepted,
			Rule: compute.RuleForceMigration,
			Body: request.Action("force_complete", `{"type": "null"}`), Handler: s.forceLiveMigration},
	}
}

var (
	migrationQuery = request.Schema(`{"type": "object", "properties": {}, "x-closed-from": 102}`)

	migrationListQuery = request.Schema(`{"type": "object", "x-closed-from": 59, "properties": {
		"hidden": @text, "host": @text, "instance_uuid": @text, "source_compute": @text, "status": @text, "migration_type": @text,
		"limit": {"x-min": 59, "type": ["integer", "string"], "pattern": "^[0-9]*$", "minimum": 0, "minLength": 1}, "marker": {"x-min": 59, "type": "string"},
		"changes-since": {"x-min": 59, "type": "string", "format": "date-time"}, "changes-before": {"x-min": 66, "type": "string", "format": "date-time"},
		"user_id": {"x-min": 80, "type": "string"}, "project_id": {"x-min": 80, "type": "string"}}}`)
)

// migrationFilter selects the migrations of a list. Zero values match all migrations.
type migrationFilter struct {
	host, source, status, instance, kind, user, project string
	hidden                                              bool
	since, before                                       structs.Time
}

func (f *migrationFilter) matches(m *instances.Migration) bool {
	if f.hidden { // no migration is hidden
		return false
	}
	equal := func(want, have string) bool { return want == "" || want == have }
	if !equal(f.host, m.Source) && !equal(f.host, m.Dest) {
		return false
	}
	if f.since != 0 && m.UpdatedAt < f.since {
		return false
	}
	if f.before != 0 && m.UpdatedAt-m.UpdatedAt%structs.Time(time.Second) > f.before { // Nova compares whole seconds
		return false
	}
	return equal(f.source, m.Source) && equal(f.status, string(m.Status)) && equal(f.kind, string(m.Type)) &&
		equal(f.instance, string(m.InstanceID)) && equal(f.user, string(m.UserID)) &&
		equal(f.project, string(m.ProjectID))
}

// migrationFilterOf returns the filter for a query. It ignores parameters that the microversion
// does not have.
func migrationFilterOf(r *httpapi.Request) (*migrationFilter, error) {
	q := r.Query()
	get := func(k string) string { return body.Last(q[k]) }
	f := &migrationFilter{host: get("host"), source: get("source_compute"), status: get("status"),
		instance: get("instance_uuid"), kind: get("migration_type"),
		user: get("user_id"), project: get("project_id")}
	f.hidden, _ = oslo.ParseBool(get("hidden"))
	opts := map[string]string{}
	for k, least := range map[string]httpapi.Microversion{"changes-since": 59, "changes-before": 66} {
		if v := get(k); v != "" && r.Version >= least {
			opts[k] = v
		}
	}
	var err error
	if f.since, err = changeTime(opts, "changes-since"); err != nil {
		return nil, err
	}
	if f.before, err = changeTime(opts, "changes-before"); err != nil {
		return nil, err
	}
	if f.since != 0 && f.before != 0 && f.before < f.since {
		return nil, httpapi.BadRequest("The value of changes-since must be less than or equal to changes-before.")
	}
	return f, nil
}

// listMigrations lists the migrations of the whole cloud. Callers without the rule for all projects
// have to filter by their own project.
func (s *service) listMigrations(r *httpapi.Request) (any, error) {
	f, err := migrationFilterOf(r)
	if err != nil {
		return nil, err
	}
	if f.project == "" || f.project != string(r.Token.ProjectID) {
		if err := r.Authorize(ruleAllMigrations, r.Caller.Own()); err != nil {
			return nil, err
		}
	}
	rd, err := r.Core.Read(r.Context())
	if err != nil {
		return nil, err
	}
	found := []*instances.Migration{}
	for m := range instances.Migrations(rd) {
		if f.matches(m) {
			found = append(found, m)
		}
	}
	var p httpapi.Page
	if r.Version >= 59 {
		if p, err = r.Page(); err != nil {
			return nil, err
		}
		if p.Marker != "" && instances.GetMigration(rd, structs.MigrationID(p.Marker)) == nil {
			return nil, httpapi.BadRequest("Marker %s could not be found.", p.Marker)
		}
		if found, err = httpapi.Paginate(slices.Values(found), p, func(m *instances.Migration) string {
			return string(m.ID)
		}); err != nil {
			return nil, err
		}
	}
	hosts := r.Can(ruleMigrationHosts, r.Caller.Own())
	views := make([]map[string]any, len(found))
	for i, m := range found {
		views[i] = migrationView(r, rd, m, hosts)
	}
	answer := map[string]any{"migrations": views}
	if n := len(found); n > 0 && r.Version >= 59 {
		if next := r.NextLinks(p, n, string(found[n-1].ID)); next != nil {
			answer["migrations_links"] = next
		}
	}
	return answer, nil
}

// migrationView returns a migration as GET /os-migrations shows it.
func migrationView(r *httpapi.Request, rd state.Reader, m *instances.Migration, hosts bool) map[string]any {
	v := migrationFields(r, rd, m, hosts)
	v["instance_uuid"], v["old_instance_type_id"], v["new_instance_type_id"] = m.InstanceID, m.OldFlavor.Num,
		m.NewFlavor.Num
	if r.Version < 23 {
		return v
	}
	v["migration_type"] = m.Type
	if m.Live() {
		v["links"] = r.Links("servers", string(m.InstanceID), "migrations", strconv.FormatInt(m.Num, 10))
	}
	return v
}

// migrationFields returns the fields that all views of a migration have. Hosts are null unless the
// caller may see them.
func migrationFields(r *httpapi.Request, rd state.Reader, m *instances.Migration, hosts bool) map[string]any {
	v := map[string]any{"id": m.Num, "status": m.Status, "created_at": body.Micros(m.CreatedAt),
		"updated_at":     body.Micros(m.UpdatedAt),
		"source_compute": nil, "source_node": nil, "dest_compute": nil, "dest_node": nil, "dest_host": nil}
	if hosts {
		v["source_compute"], v["source_node"] = m.Source, nodeName(rd, m.SourceID, m.Source)
		if m.DestID != "" {
			v["dest_compute"], v["dest_node"], v["dest_host"] = m.Dest, nodeName(rd, m.DestID, m.Dest), m.DestAddr
		}
	}
	if r.Version >= 59 {
		v["uuid"] = m.ID
	}
	if r.Version >= 80 {
		v["user_id"], v["project_id"] = m.UserID, m.ProjectID
	}
	return v
}

// nodeName returns the name of a host's hypervisor, or the host's own name if it has been deleted.
func nodeName(rd state.Reader, id structs.HostID, name string) string {
	if h := instances.GetHost(rd, id); h != nil && h.HypervisorHostname != "" {
		return h.HypervisorHostname
	}
	return name
}

// liveView returns a live migration with its progress, which the host reports.
func (s *service) liveView(r *httpapi.Request, rd state.Reader, m *instances.Migration, hosts bool) map[string]any {
	v := migrationFields(r, rd, m, hosts)
	v["server_uuid"] = m.InstanceID
	progress := &instances.MigrationProgress{}
	if m.Status == instances.MigrationRunning {
		// If the host does not answer, the figures are null.
		if p, err := r.Core.MigrationProgress(r.Context(), m); err == nil {
			progress = p
		}
	}
	known := func(n int64) any {
		if n <= 0 {
			return nil
		}
		return n
	}
	for _, x := range []struct {
		name             string
		total, remaining int64
	}{{"memory", progress.MemoryTotal, progress.MemoryRemaining},
		{"disk", progress.DiskTotal, progress.DiskRemaining}} {
		v[x.name+"_total_bytes"], v[x.name+"_remaining_bytes"], v[x.name+"_processed_bytes"] = known(x.total),
			known(x.remaining), known(x.total-x.remaining)
	}
	return v
}

// listLiveMigrations lists the live migrations of an instance that are in progress.
func (s *service) listLiveMigrations(r *httpapi.Request) (any, error) {
	rd, ins, err := s.instance(r)
	if err != nil {
		return nil, err
	}
	hosts := r.Authorize(ruleLiveMigrationHosts, policy.Target{ProjectID: ins.ProjectID, UserID: ins.UserID}) == nil
	list := []map[string]any{}
	for m := range instances.MigrationsOfInstance(rd, ins.ID) {
		if m.Live() {
			list = append(list, s.liveView(r, rd, m, hosts))
		}
	}
	return map[string]any{"migrations": list}, nil
}

func (s *service) showLiveMigration(r *httpapi.Request) (any, error) {
	rd, ins, err := s.instance(r)
	if err != nil {
		return nil, err
	}
	id := r.Vars["id"]
	m := compute.GetMigration(rd, ins.ID, id)
	switch {
	case m == nil:
		return nil, httpapi.NotFound("In-progress live migration %s is not found for server %s.", id, ins.ID)
	case m.Type != instances.MigrationLive:
		return nil, httpapi.NotFound("Migration %s for server %s is not live-migration.", id, ins.ID)
	case !m.Live():
		return nil, httpapi.NotFound("Live migration %s for server %s is not in progress.", id, ins.ID)
	}
	return map[string]any{"migration": s.liveView(r, rd, m, true)}, nil
}

// abortLiveMigration also aborts migrations that are queued or being prepared, from 2.65 on.
func (s *service) abortLiveMigration(r *httpapi.Request) (any, error) {
	statuses := []instances.MigrationStatus{instances.MigrationRunning}
	if r.Version >= 65 {
		statuses = append(statuses, instances.MigrationQueued, instances.MigrationPreparing)
	}
	return nil, s.AbortLiveMigration(r.Context(), r.Caller, instanceID(r), r.Vars["id"], statuses...)
}

func (s *service) forceLiveMigration(r *httpapi.Request) (any, error) {
	return nil, s.ForceLiveMigration(r.Context(), r.Caller, instanceID(r), r.Vars["id"])
}

package native

import (
	"net/http"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/server/backup"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

func (s *service) backupPolicyRoutes() []httpapi.Route {
	const one = "/backup-policies/{id}"
	show := httpapi.ReaderOrAdmin("kilonova:backup_policies:show")
	return []httpapi.Route{
		{Method: http.MethodGet, Path: "/backup-policies", Rule: show, Query: flagsQuery("all_projects"),
			Handler: s.listBackupPolicies,
			Doc:     doc("listBackupPolicies", "List backup policies", listOf[api.BackupPolicy]("policies"))},
		{Method: http.MethodGet, Path: one, Rule: show, Query: noQuery, Handler: s.showBackupPolicy,
			Doc: doc("getBackupPolicy", "Show a backup policy by its id or name", api.BackupPolicy{})},
		{Method: http.MethodPut, Path: one, Rule: backup.RuleSetPolicy, Query: noQuery,
			Body: schemaOf[api.BackupPolicySpec]("cron", "keep"), Handler: s.setBackupPolicy,
			Doc: doc("setBackupPolicy", "Create or replace the backup policy with a name", api.BackupPolicy{})},
		{Method: http.MethodPost, Path: one + "/run", Rule: backup.RuleSetPolicy, Query: noQuery,
			Status: http.StatusAccepted, Handler: s.runBackupPolicy,
			Doc: doc("runBackupPolicy", "Make all backups of a policy due", api.BackupPolicy{})},
		{Method: http.MethodDelete, Path: one, Rule: backup.RuleSetPolicy, Query: noQuery,
			Status: http.StatusNoContent, Handler: s.deleteBackupPolicy,
			Doc: doc("deleteBackupPolicy", "Delete a policy, and keep its backups", nil)},
	}
}

func viewBackupPolicy(p *backups.Policy, admin bool) *api.BackupPolicy {
	exclude := p.Exclude
	if p.AllProjects && !admin { // they name records of other projects
		exclude = nil
	}
	return &api.BackupPolicy{ID: p.ID, Name: p.Name, ProjectID: string(p.ProjectID),
		OverdueInstances: []api.OverdueInstance{}, BackupPolicySpec: api.BackupPolicySpec{Cron: p.Cron,
			TimeZone: p.TimeZone, Keep: api.BackupKeep(p.Keep), Target: p.Target, Tag: p.Tag,
			AllProjects: p.AllProjects, Exclude: api.ListOf(exclude)}}
}

func streamBackupPolicy(v any, c *policy.Caller, all bool) any {
	if p, ok := v.(*backups.Policy); ok && (all || p.ProjectID == c.ProjectID) {
		return viewBackupPolicy(p, c.IsAdmin())
	}
	return nil
}

const maxOverdueShown = 100

// viewWholePolicy adds the state of the sources that the caller may see.
func (s *service) viewWholePolicy(st state.Reader, p *backups.Policy, c policy.Caller) *api.BackupPolicy {
	v, admin := viewBackupPolicy(p, c.IsAdmin()), c.IsAdmin()
	v.Target = s.opts.Backups.Targets.Of(p)
	now := s.opts.Backups.Now()
	v.NextRun.Time = backup.NextRun(p, now)
	for standing := range backup.Standings(st, p, now) {
		if !admin && standing.ProjectID != c.ProjectID {
			continue
		}
		switch standing.Kind {
		case backups.KindInstance:
			v.Instances++
		case backups.KindVolume:
			v.Volumes++
		}
		if standing.Pending {
			v.Pending++
		}
		if standing.Overdue {
			v.Overdue++
		}
		if standing.Obstacle != "" {
			v.Skipped++
		}
		if standing.Obstacle != "" && v.Skipped <= maxOverdueShown {
			v.SkippedInstances = append(v.SkippedInstances, viewOverdue(standing, admin))
		}
		if standing.Overdue && v.Overdue <= maxOverdueShown {
			v.OverdueInstances = append(v.OverdueInstances, viewOverdue(standing, admin))
		}
	}
	return v
}

func viewOverdue(standing backup.Standing, admin bool) api.OverdueInstance {
	v := api.OverdueInstance{Kind: standing.Kind.String(), ID: standing.ID, Name: standing.Name,
		Reason: "it waits for its host, or for the end of an operation"}
	if standing.Last != nil {
		v.LastBackup = stamp(standing.Last.CreatedAt)
	}
	if standing.Obstacle != "" {
		v.Reason = standing.Obstacle
	} else if standing.Run != standing.Last {
		run := viewBackup(standing.Run, admin)
		v.Reason = run.Status
		if run.Error != "" {
			v.Reason += ": " + run.Error
		}
	}
	return v
}

func (s *service) listBackupPolicies(r *httpapi.Request) (any, error) {
	project, all, err := requestedProject(r)
	if err != nil {
		return nil, err
	}
	st, err := view(r)
	if err != nil {
		return nil, err
	}
	source := backups.PoliciesOf(st, project)
	if all {
		source = backups.Policies(st)
	}
	out := []*api.BackupPolicy{}
	for p := range source {
		out = append(out, s.viewWholePolicy(st, p, r.Caller))
	}
	return map[string]any{"policies": out}, nil
}

func (s *service) showBackupPolicy(r *httpapi.Request) (any, error) { return s.askedPolicy(r) }

func (s *service) askedPolicy(r *httpapi.Request) (*api.BackupPolicy, error) {
	st, err := view(r)
	if err != nil {
		return nil, err
	}
	p, err := backup.FindPolicy(st, r.Caller, r.Vars["id"])
	if err != nil {
		return nil, err
	}
	return s.viewWholePolicy(st, p, r.Caller), nil
}

func (s *service) setBackupPolicy(r *httpapi.Request) (any, error) {
	var spec api.BackupPolicySpec
	if err := body.Unmarshal(r.Body, &spec); err != nil {
		return nil, httpapi.BadRequest("invalid policy: %v", err)
	}
	change, err := s.opts.Backups.SetPolicy(r.Context(), r.Caller, backups.Policy{Name: r.Vars["id"], Cron: spec.Cron,
		TimeZone: spec.TimeZone, Keep: backups.Keep(spec.Keep), Target: spec.Target, Tag: spec.Tag,
		AllProjects: spec.AllProjects, Exclude: spec.Exclude.All()})
	if err != nil {
		return nil, err
	}
	v, err := s.askedPolicy(r)
	if err != nil {
		return nil, err
	}
	v.Expiring, v.Dropped = change.Expiring, change.Dropped
	return v, nil
}

func (s *service) runBackupPolicy(r *httpapi.Request) (any, error) {
	if err := s.opts.Backups.RunPolicy(r.Context(), r.Caller, r.Vars["id"]); err != nil {
		return nil, err
	}
	return s.showBackupPolicy(r)
}

func (s *service) deleteBackupPolicy(r *httpapi.Request) (any, error) {
	return nil, s.opts.Backups.DeletePolicy(r.Context(), r.Caller, r.Vars["id"])
}

package native

import (
	"cmp"
	"fmt"
	"net/http"
	"time"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/event"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/backup"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

func (s *service) backupRoutes() []httpapi.Route {
	const one, post = "/backups/{id}", http.MethodPost
	return []httpapi.Route{
		{Method: http.MethodGet, Path: "/backups", Rule: httpapi.ReaderOrAdmin("kilonova:backups:list"),
			Query: backupsQuery, Handler: listBackups,
			Doc: doc("listBackups", "List backups, newest first", pageOf[api.Backup]("backups"))},
		{Method: post, Path: "/backups", Rule: backup.RuleCreate, Query: noQuery, Status: http.StatusAccepted,
			Body: schemaOf[api.BackupRequest]("instance_id"), Handler: s.createBackup,
			Doc: doc("createBackup", "Begin a backup of an instance", api.Backup{})},
		{Method: http.MethodGet, Path: one, Rule: backup.RuleShow, Query: showQuery, Handler: showBackup,
			Doc: doc("getBackup", "Show a backup", api.Backup{})},
		{Method: http.MethodDelete, Path: one, Rule: backup.RuleDelete, Query: forceQuery, Status: http.StatusAccepted,
			Handler: s.deleteBackup,
			Doc:     doc("deleteBackup", "Begin to delete a backup", nil)},
		{Method: post, Path: one + "/verify", Rule: backup.RuleVerify, Query: noQuery, Status: http.StatusAccepted,
			Handler: s.verifyBackup,
			Doc:     doc("verifyBackup", "Begin to read a backup for damage", api.Backup{})},
		{Method: post, Path: one + "/restore", Rule: backup.RuleRestore, Query: noQuery, Status: http.StatusAccepted,
			Body: schemaOf[api.BackupRestoreRequest](), Handler: s.restoreBackup,
			Doc: doc("restoreBackup", "Begin to restore an instance or a volume", api.BackupRestore{})},
		{Method: post, Path: "/operator/backup/restore", Rule: ruleRestoreState,
			Query: restoreQuery, Body: schemaOf[api.CloudRestoreRequest](), Handler: s.restoreCloud,
			Doc: doc("restoreCloud", "Replace the state, images and objects from a backup", api.CloudRestore{})},
		{Method: post, Path: "/operator/backup/restore-lost", Rule: httpapi.Admin("kilonova:operator:backup:restore_lost"),
			Query: noQuery, Body: schemaOf[api.LostRestoreRequest](), Handler: s.restoreLost,
			Doc: doc("restoreLost", "Begin to restore what was on fenced hosts", listOf[api.LostRestore]("lost"))},
		{Method: post, Path: "/operator/take-over", Rule: httpapi.Admin("kilonova:operator:take_over"), Query: noQuery,
			Status: http.StatusNoContent, Handler: s.takeOver,
			Doc: doc("takeOver", "Let a restored cloud write to its backup targets and shared stores", nil)},
	}
}

var backupsQuery = querySchema(paging + `"instance": {"type": "string"}, "project": {"type": "string"},
	"all_projects": {"type": "string", "enum": ["true", "false", ""]},`)

func backupID(r *httpapi.Request) structs.InstanceBackupID {
	return structs.InstanceBackupID(r.Vars["id"])
}

// viewBackup converts a backup's own record. Only administrators see the errors that name hosts and files.
func viewBackup(b *backups.Backup, admin bool) *api.Backup {
	v := &api.Backup{ID: string(b.ID), Kind: b.Kind.String(), SourceID: b.SourceID, SourceName: b.SourceName,
		ProjectID: string(b.ProjectID), Target: b.Target, Policy: b.PolicyName, Status: string(b.Status),
		Error: b.Cause, CreatedAt: stamp(b.CreatedAt)}
	if b.Kind == backups.KindInstance {
		v.InstanceID, v.InstanceName = b.SourceID, b.SourceName
	}
	if admin {
		v.Error = b.Error
	}
	if c := b.Content; c != nil {
		v.Consistency, v.Disks = c.Consistency, c.Disks
		v.SizeBytes, v.DataBytes = c.Size, c.Data
		v.LostFiles, v.LeftOut = c.LostFiles, api.ListOf(c.LeftOut)
	}
	return v
}

// viewWholeBackup adds what the record of the backup's folder says.
func viewWholeBackup(st state.Reader, b *backups.Backup, admin bool) *api.Backup {
	v, f := viewBackup(b, admin), backups.GetFolder(st, b.Key)
	if f == nil {
		return v
	}
	if loss := backup.KeptForLoss(st, b.Key)[b.ID]; loss != nil {
		v.Kept = fmt.Sprintf("the last backup before the loss of its disks at %s; it stays until the owner acknowledges "+
			"that", loss.At.Time().Format(time.RFC3339))
	}
	v.Verifying, v.UpkeepError = f.Verify, f.VerifyError
	if b.Status == backups.Deleting {
		v.UpkeepError = ""
		if f.PruneHeld {
			v.UpkeepError = f.PruneError
		}
	}
	if v.UpkeepError != "" && !admin {
		v.UpkeepError = hiddenError
	}
	if f.Verified && f.VerifiedAt > b.CreatedAt && b.Content != nil {
		v.VerifiedAt = stamp(f.VerifiedAt)
	}
	return v
}

// isListed reports whether a backup is among those of a project, or of all. That of the cloud has no project.
func isListed(b *backups.Backup, project structs.ProjectID, all bool) bool {
	return all || (b.ProjectID == project && b.Kind != backups.KindCloud)
}

func streamBackup(v any, c *policy.Caller, all bool) any {
	if b, ok := v.(*backups.Backup); ok && isListed(b, c.ProjectID, all) {
		return viewBackup(b, c.IsAdmin())
	}
	return nil
}

func listBackups(r *httpapi.Request) (any, error) {
	p, err1 := r.Page()
	project, all, err2 := requestedProject(r)
	if err := cmp.Or(err1, err2); err != nil {
		return nil, err
	}
	instance := r.Query().Get("instance")
	all = all || (instance != "" && project == r.Token.ProjectID && r.Caller.IsAdmin())
	st, err := view(r, event.Want{Table: "backups", Project: projectKey(project, all), ID: instance})
	if err != nil {
		return nil, err
	}
	source := backups.OfProject(st, project)
	switch {
	case instance != "":
		source = backups.OfSource(st, instance)
	case all:
		source = backups.All(st)
	}
	source = state.Where(source, func(b *backups.Backup) bool { return isListed(b, project, all) })
	found, err := httpapi.Paginate(source, p, func(b *backups.Backup) string { return string(b.ID) })
	if err != nil {
		return nil, err
	}
	out := make([]*api.Backup, len(found))
	for i, b := range found {
		out[i] = viewWholeBackup(st, b, r.Caller.IsAdmin())
	}
	return page(r, "backups", out, p, func(v *api.Backup) string { return v.ID }), nil
}

func showBackup(r *httpapi.Request) (any, error) {
	isAsked := func(e event.Event) bool {
		b, ok := e.Entity.(*backups.Backup)
		return ok && b.ID == backupID(r)
	}
	st, err := viewIf(r, isAsked,
		event.Want{Table: "backups", Project: projectKey(r.Token.ProjectID, r.Caller.IsAdmin())})
	if err != nil {
		return nil, err
	}
	b, err := backup.Find(st, r.Caller, backup.RuleShow, backupID(r))
	if err != nil {
		return nil, err
	}
	return viewWholeBackup(st, b, r.Caller.IsAdmin()), nil
}

// changedBackup answers with a backup that the caller has just changed, unless that has failed.
func changedBackup(r *httpapi.Request, id structs.InstanceBackupID, err error) (any, error) {
	if err != nil {
		return nil, err
	}
	st, err := view(r)
	if err != nil {
		return nil, err
	}
	b := backups.Get(st, id)
	if b == nil {
		return nil, backups.NotFound(id)
	}
	return viewWholeBackup(st, b, r.Caller.IsAdmin()), nil
}

func (s *service) createBackup(r *httpapi.Request) (any, error) {
	var req api.BackupRequest
	if err := body.Unmarshal(r.Body, &req); err != nil {
		return nil, httpapi.BadRequest("invalid request: %v", err)
	}
	id, err := s.opts.Backups.Create(r.Context(), r.Caller, structs.InstanceID(req.InstanceID), req.Target)
	return changedBackup(r, id, err)
}

func (s *service) deleteBackup(r *httpapi.Request) (any, error) {
	return nil, s.opts.Backups.Delete(r.Context(), r.Caller, backupID(r), flag(r, "force"))
}

func (s *service) verifyBackup(r *httpapi.Request) (any, error) {
	return changedBackup(r, backupID(r), s.opts.Backups.Verify(r.Context(), r.Caller, backupID(r)))
}

func (s *service) restoreBackup(r *httpapi.Request) (any, error) {
	var req api.BackupRestoreRequest
	if err := body.Unmarshal(r.Body, &req); err != nil {
		return nil, httpapi.BadRequest("invalid request: %v", err)
	}
	with := backup.Services{Compute: s.opts.Compute, Volume: s.opts.Volumes}
	return s.opts.Backups.Restore(r.Context(), r.Caller, with, backupID(r), &req)
}

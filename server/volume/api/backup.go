package api

import (
	"net/http"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
	"github.com/kilonova-cloud/kilonova/server/policy"
	"github.com/kilonova-cloud/kilonova/server/volume"
)

func (s service) backupRoutes() []httpapi.Route {
	update := fields{"name": aTextOrNull, "description": aTextOrNull, "metadata": since(43, aMetadata)}.object()
	restore := fields{"name": aTextOrNull, "volume_id": aUUIDOrNull}.object()
	update["type"], restore["type"] = []string{"object", "null"}, []string{"object", "null"}
	return append([]httpapi.Route{
		{Method: http.MethodGet, Path: "/backups", Rule: volume.RuleListBackups,
			Handler: backupListing.handler(s.ListBackups, viewBackupName)},
		{Method: http.MethodGet, Path: "/backups/detail", Rule: volume.RuleListBackups,
			Handler: backupListing.handler(s.ListBackups, viewBackup)},
		{Method: http.MethodPost, Path: "/backups", Rule: volume.RuleCreateBackup, Status: http.StatusAccepted,
			Body: fields{"volume_id!": aUUID, "snapshot_id": aUUIDOrNull, "name": aTextOrNull,
				"description": aTextOrNull,
				"container":   aTextOrNull, "incremental": aBool, "force": aBool,
				"metadata":          since(43, orNull(aMetadata)),
				"availability_zone": since(51, aTextOrNull)}.in("backup"), Handler: withBody("backup", s.createBackup)},
		{Method: http.MethodGet, Path: "/backups/{id}", Rule: volume.RuleShowBackup,
			Handler: show("backup", s.ShowBackup, viewBackup)},
		{Method: http.MethodPut, Path: "/backups/{id}", Min: 9, Rule: volume.RuleUpdateBackup,
			Body: wrapped("backup", update), Handler: withBody("backup", s.updateBackup)},
		{Method: http.MethodDelete, Path: "/backups/{id}", Rule: volume.RuleDeleteBackup, Status: http.StatusAccepted,
			Handler: byID(s.DeleteBackup)},
		{Method: http.MethodPost, Path: "/backups/{id}/restore", Rule: volume.RuleRestoreBackup,
			Status: http.StatusAccepted, Body: wrapped("restore", restore), Handler: withBody("restore", s.restore)},
		{Method: http.MethodGet, Path: "/backups/{id}/export_record", Rule: volume.RuleExportBackup,
			Handler: s.exportBackup},
		{Method: http.MethodPost, Path: "/backups/import_record", Rule: volume.RuleImportBackup,
			Body:   fields{"backup_service!": aText, "backup_url!": `{"type": "string"}`}.in("backup-record"),
			Status: http.StatusCreated, Handler: withBody("backup-record", s.importBackup)},
	}, actions("/backups",
		action{name: "os-force_delete", rule: volume.RuleForceDeleteBackup, handle: byID(s.ForceDeleteBackup)},
		action{name: "os-reset_status", rule: volume.RuleResetBackup,
			fields: fields{"status!": oneOf("available error")},
			handle: withAction(s.resetBackup)},
	)...)
}

var backupListing = listing[volumes.Backup]{key: "backups", filters: []string{"name~", "status", "volume_id"},
	columns: map[string]column[volumes.Backup]{
		"id":                func(_ state.Reader, b *volumes.Backup) any { return string(b.ID) },
		"name":              func(_ state.Reader, b *volumes.Backup) any { return text(b.Name) },
		"status":            func(_ state.Reader, b *volumes.Backup) any { return string(b.Status) },
		"size":              func(_ state.Reader, b *volumes.Backup) any { return b.SizeGiB },
		"volume_id":         func(_ state.Reader, b *volumes.Backup) any { return string(b.VolumeID) },
		"snapshot_id":       func(_ state.Reader, b *volumes.Backup) any { return string(b.SnapshotID) },
		"availability_zone": func(_ state.Reader, b *volumes.Backup) any { return b.Zone },
		"data_timestamp":    func(_ state.Reader, b *volumes.Backup) any { return b.DataAt },
		"created_at":        func(_ state.Reader, b *volumes.Backup) any { return b.CreatedAt },
		"updated_at":        func(_ state.Reader, b *volumes.Backup) any { return b.UpdatedAt },
	}}

func viewBackupName(r *httpapi.Request, _ state.Reader, b *volumes.Backup) object {
	return object{"id": b.ID, "name": b.Name, "links": r.Links("backups", string(b.ID))}
}

func viewBackup(r *httpapi.Request, rd state.Reader, b *volumes.Backup) object {
	o := object{"id": b.ID, "name": b.Name, "links": r.Links("backups", string(b.ID)), "description": b.Description,
		"status": b.Status, "size": b.SizeGiB, "object_count": 0, "availability_zone": nullable(b.Zone),
		"container": b.Container, "fail_reason": nullable(b.FailReason), "volume_id": b.VolumeID,
		"snapshot_id": nullable(b.SnapshotID), "is_incremental": b.ParentID != "",
		"has_dependent_backups": volumes.HasIncrements(rd, b), "data_timestamp": body.Micros(b.DataAt),
		"created_at": body.Micros(b.CreatedAt), "updated_at": updatedAt(b.CreatedAt, b.UpdatedAt)}
	if img := images.GetImage(rd, b.ImageID()); img != nil && img.HasData() {
		o["object_count"] = 1
	}
	add := adder(r, o)
	add(43, "metadata", orEmpty(b.Metadata))
	if b.KeyID != "" {
		add(64, "encryption_key_id", b.KeyID)
	}
	if r.Can(volume.RuleBackupOwner, policy.Target{UserID: b.UserID, ProjectID: b.ProjectID}) {
		add(18, "os-backup-project-attr:project_id", b.ProjectID)
		add(56, "user_id", b.UserID)
	}
	return o
}

type createBackupBody struct {
	labels
	VolumeID    structs.VolumeID   `json:"volume_id"`
	SnapshotID  structs.SnapshotID `json:"snapshot_id"`
	Container   *string            `json:"container"`
	Metadata    map[string]string  `json:"metadata"`
	Zone        string             `json:"availability_zone"`
	Force       body.FlexBool      `json:"force"`
	Incremental body.FlexBool      `json:"incremental"`
}

func (s service) createBackup(r *httpapi.Request, b createBackupBody) (any, error) {
	id, err := s.CreateBackup(r.Context(), r.Caller, volume.BackupSpec{VolumeID: b.VolumeID, SnapshotID: b.SnapshotID,
		Name: b.name(), Description: b.description(), Container: b.Container, Metadata: b.Metadata, Zone: b.Zone,
		InUse: bool(b.Force), Incremental: bool(b.Incremental)})
	return object{"backup": viewBackupName(r, nil, &volumes.Backup{ID: id, Name: b.name()})}, err
}

func (s service) updateBackup(r *httpapi.Request, b updateBody) (any, error) {
	backup, err := s.UpdateBackup(r.Context(), r.Caller, pathID[structs.BackupID](r), b.edit())
	if err != nil {
		return nil, err
	}
	return object{"backup": viewBackupName(r, nil, backup)}, nil
}

func (s service) resetBackup(r *httpapi.Request, b statusBody) (any, error) {
	return nil, s.ResetBackup(r.Context(), r.Caller, pathID[structs.BackupID](r), b.status())
}

type restoreBody struct {
	labels
	VolumeID structs.VolumeID `json:"volume_id"`
}

func (s service) restore(r *httpapi.Request, b restoreBody) (any, error) {
	id := pathID[structs.BackupID](r)
	v, err := s.Restore(r.Context(), r.Caller, id, b.VolumeID, b.name())
	if err != nil {
		return nil, err
	}
	return object{"restore": object{"backup_id": id, "volume_id": v.ID, "volume_name": v.Name}}, nil
}

type backupRecord struct {
	Service string `json:"backup_service"`
	Text    string `json:"backup_url"`
}

func (s service) exportBackup(r *httpapi.Request) (any, error) {
	text, err := s.ExportBackup(r.Context(), r.Caller, pathID[structs.BackupID](r))
	return object{"backup-record": backupRecord{Service: volume.BackupService, Text: text}}, err
}

func (s service) importBackup(r *httpapi.Request, record backupRecord) (any, error) {
	b, err := s.ImportBackup(r.Context(), r.Caller, record.Service, record.Text)
	if err != nil {
		return nil, err
	}
	return object{"backup": viewBackupName(r, nil, b)}, nil
}

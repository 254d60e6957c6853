package api

import (
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/compute/api/legacy"
	"github.com/kilonova-cloud/kilonova/server/compute/api/request"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
)

const imageMetadataSchema = `{"type": "object", "additionalProperties": false, "patternProperties": {@metadataKey: @text255}}`

var (
	createImageSchema = request.Action("createImage",
		`{"type": "object", "additionalProperties": false, "required": ["name"], "properties": {
		"name": @name, "metadata": `+imageMetadataSchema+`}}`)

	createBackupSchema = request.Action("createBackup",
		`{"type": "object", "additionalProperties": false, "required": ["name", "backup_type", "rotation"], "properties": {
		"name": @name, "backup_type": @text, "rotation": {"type": ["integer", "string"], "pattern": "^[0-9]*$", "minLength": 1, "minimum": 0},
		"metadata": `+imageMetadataSchema+`}}`)
)

type snapshotBody struct {
	Name       string            `json:"name"`
	Metadata   map[string]string `json:"metadata"`
	BackupType string            `json:"backup_type"`
	Rotation   body.FlexInt      `json:"rotation"`
}

func (b *snapshotBody) spec(r *httpapi.Request) compute.SnapshotSpec {
	return compute.SnapshotSpec{Name: b.Name, Metadata: b.Metadata, LimitMetadata: r.Version < 39}
}

func (s *service) createImage(r *httpapi.Request) (any, error) {
	body, err := body.Decode[struct {
		Snapshot snapshotBody `json:"createImage"`
	}](r)
	if err != nil {
		return nil, err
	}
	id, err := s.Snapshot(r.Context(), r.Caller, instanceID(r), body.Snapshot.spec(r))
	if err != nil {
		return nil, err
	}
	return s.imageAnswer(r, id), nil
}

func (s *service) createBackup(r *httpapi.Request) (any, error) {
	body, err := body.Decode[struct {
		Backup snapshotBody `json:"createBackup"`
	}](r)
	if err != nil {
		return nil, err
	}
	in := &body.Backup
	id, err := s.Backup(r.Context(), r.Caller, instanceID(r),
		compute.BackupSpec{SnapshotSpec: in.spec(r), Type: in.BackupType, Rotation: int64(in.Rotation)})
	if err != nil {
		return nil, err
	}
	if r.Version < 45 && in.Rotation == 0 { // the rotation deletes the image at once
		return nil, nil
	}
	return s.imageAnswer(r, id), nil
}

// imageAnswer returns the id of a new image: in the body from 2.45 on, and in the header Location
// before.
func (s *service) imageAnswer(r *httpapi.Request, id structs.ImageID) any {
	if r.Version >= 45 {
		return map[string]any{"image_id": id}
	}
	r.Writer.Header().Set("Location", legacy.ImageEndpoint(r, s.Images)+"/v2/images/"+string(id))
	return nil
}

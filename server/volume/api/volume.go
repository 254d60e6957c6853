package api

import (
	"cmp"
	"encoding/json"
	"maps"
	"net/http"
	"slices"
	"strconv"

	"github.com/kilonova-cloud/kilonova/internal/uuids"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
	"github.com/kilonova-cloud/kilonova/server/httpapi/schema"
	"github.com/kilonova-cloud/kilonova/server/policy"
	"github.com/kilonova-cloud/kilonova/server/volume"
)

func (s service) volumeRoutes() []httpapi.Route {
	return []httpapi.Route{
		{Method: http.MethodGet, Path: "/volumes", Rule: volume.RuleList,
			Handler: volumeListing.pagedHandler(s.ListVolumes, s.NewestVolumes, viewVolumeName)},
		{Method: http.MethodGet, Path: "/volumes/detail", Rule: volume.RuleList,
			Handler: volumeListing.pagedHandler(s.ListVolumes, s.NewestVolumes, viewVolumeDetail)},
		{Method: http.MethodGet, Path: "/volumes/summary", Min: 12, Rule: volume.RuleList, Handler: s.summarizeVolumes},
		{Method: http.MethodPost, Path: "/volumes", Rule: volume.RuleCreate, Body: createVolumeSchema(),
			Status: http.StatusAccepted, Handler: withBody("volume", s.createVolume)},
		{Method: http.MethodGet, Path: "/volumes/{id}", Rule: volume.RuleShow,
			Handler: show("volume", s.ShowVolume, viewVolumeDetail)},
		{Method: http.MethodPut, Path: "/volumes/{id}", Rule: volume.RuleUpdate,
			Body: fields{"metadata": aMetadata}.withLabels().in("volume"), Handler: withBody("volume", s.updateVolume)},
		{Method: http.MethodDelete, Path: "/volumes/{id}", Rule: volume.RuleDelete, Status: http.StatusAccepted,
			Handler: s.deleteVolume},
	}
}

var volumeListing = listing[volumes.Volume]{key: "volumes",
	filters: []string{"name~", "status", "metadata", "glance_metadata", "bootable", "migration_status",
		"availability_zone", "group_id", "size", "created_at", "updated_at", "consumes_quota"},
	since: map[string]httpapi.Microversion{"glance_metadata": 4, "group_id": 10, "created_at": 60, "updated_at": 60,
		"consumes_quota": 65},
	columns: map[string]column[volumes.Volume]{
		"id":                func(_ state.Reader, v *volumes.Volume) any { return string(v.ID) },
		"name":              func(_ state.Reader, v *volumes.Volume) any { return text(v.Name) },
		"description":       func(_ state.Reader, v *volumes.Volume) any { return text(v.Description) },
		"status":            func(_ state.Reader, v *volumes.Volume) any { return string(v.Status) },
		"size":              func(_ state.Reader, v *volumes.Volume) any { return v.SizeGiB },
		"availability_zone": func(_ state.Reader, v *volumes.Volume) any { return v.Zone },
		"bootable":          func(_ state.Reader, v *volumes.Volume) any { return v.Bootable },
		"multiattach":       func(_ state.Reader, v *volumes.Volume) any { return v.Multiattach },
		"metadata":          func(_ state.Reader, v *volumes.Volume) any { return v.Metadata },
		"glance_metadata":   func(_ state.Reader, v *volumes.Volume) any { return v.ImageMetadata },
		"migration_status":  func(_ state.Reader, v *volumes.Volume) any { return v.Migration },
		"user_id":           func(_ state.Reader, v *volumes.Volume) any { return string(v.UserID) },
		"volume_type_id":    func(_ state.Reader, v *volumes.Volume) any { return string(v.TypeID) },
		"snapshot_id":       func(_ state.Reader, v *volumes.Volume) any { return string(v.Origin.SnapshotID) },
		"source_volid":      func(_ state.Reader, v *volumes.Volume) any { return string(v.Origin.VolumeID) },
		"created_at":        func(_ state.Reader, v *volumes.Volume) any { return v.CreatedAt },
		"updated_at":        func(_ state.Reader, v *volumes.Volume) any { return v.UpdatedAt },
		"group_id":          func(_ state.Reader, v *volumes.Volume) any { return v.GroupID },
		"consumes_quota":    func(state.Reader, *volumes.Volume) any { return true },
		"host":              func(rd state.Reader, v *volumes.Volume) any { return poolOf(rd, v) },
	}}

func viewVolumeName(r *httpapi.Request, _ state.Reader, v *volumes.Volume) object {
	return object{"id": v.ID, "name": v.Name, "links": r.Links("volumes", string(v.ID))}
}

// viewVolume returns a volume as the answers to POST and PUT have it.
func viewVolume(r *httpapi.Request, rd state.Reader, v *volumes.Volume) object {
	o := object{"id": v.ID, "name": v.Name, "description": v.ShownDescription(), "status": v.Status, "size": v.SizeGiB,
		"availability_zone": nullable(v.Zone), "created_at": body.Micros(v.CreatedAt),
		"updated_at": updatedAt(v.CreatedAt, v.UpdatedAt), "volume_type": v.TypeID,
		"snapshot_id": nullable(v.Origin.SnapshotID), "source_volid": nullable(v.Origin.VolumeID),
		"metadata": shownMetadata(v), "links": r.Links("volumes", string(v.ID)), "user_id": v.UserID,
		"bootable": strconv.FormatBool(v.Bootable), "encrypted": v.Encrypted, "multiattach": v.Multiattach,
		"replication_status": replicationStatus(v), "consistencygroup_id": nil,
		"attachments": viewVolumeAttachments(r, rd, v)}
	if t := volumes.GetType(rd, v.TypeID); t != nil {
		o["volume_type"] = t.Name
	}
	add := adder(r, o)
	add(13, "group_id", nullable(v.GroupID))
	add(48, "shared_targets", false)
	add(48, "service_uuid", serviceID(v))
	add(63, "volume_type_id", v.TypeID)
	add(65, "consumes_quota", true)
	if v.Encrypted {
		add(64, "encryption_key_id", v.KeyID)
	}
	if r.Caller.IsAdmin() {
		add(0, "migration_status", nullable(v.Migration))
		add(21, "provider_id", nil)
		add(61, "cluster_name", nil)
	}
	return o
}

// adder returns a function that sets a key of o if the request has at least a microversion.
func adder(r *httpapi.Request, o object) func(httpapi.Microversion, string, any) {
	return func(since httpapi.Microversion, key string, value any) {
		if r.Version >= since {
			o[key] = value
		}
	}
}

// updatedAt returns nil for a record that has not changed since its creation.
func updatedAt(created, updated structs.Time) *string {
	if updated == created {
		return nil
	}
	return body.Micros(updated)
}

// viewVolumeDetail adds the fields of Cinder's extensions that the caller may see.
func viewVolumeDetail(r *httpapi.Request, rd state.Reader, v *volumes.Volume) object {
	o, owner := viewVolume(r, rd, v), volume.Owner(v)
	if r.Can(volume.RuleShowProject, owner) {
		o["os-vol-tenant-attr:tenant_id"] = v.ProjectID
	}
	if r.Can(volume.RuleShowHost, owner) {
		o["os-vol-host-attr:host"] = nullable(poolOf(rd, v))
	}
	if r.Can(volume.RuleShowMigration, owner) {
		o["os-vol-mig-status-attr:migstat"], o["os-vol-mig-status-attr:name_id"] = nullable(v.Migration), nil
	}
	if len(v.ImageMetadata) > 0 && r.Can(volume.RuleShowImageMetadata, owner) {
		o["volume_image_metadata"] = v.ImageMetadata
	}
	return o
}

// viewVolumeAttachments returns the complete attachments of a volume.
func viewVolumeAttachments(r *httpapi.Request, rd state.Reader, v *volumes.Volume) []object {
	all := []object{}
	for a := range volumes.VolumeAttachments(rd, v.ID) {
		if a.Status != volumes.AttachmentAttached {
			continue
		}
		o := object{"id": v.ID, "attachment_id": a.ID, "volume_id": v.ID, "server_id": nullable(a.InstanceID),
			"host_name": nil, "device": cmp.Or(a.Device, "na"), "attached_at": body.Micros(a.AttachedAt)}
		if r.Caller.IsAdmin() {
			o["host_name"] = nullable(a.HostName)
		}
		all = append(all, o)
	}
	return all
}

// shownMetadata returns the metadata of a volume with its read-only flag.
func shownMetadata(v *volumes.Volume) map[string]string {
	shown := orEmpty(maps.Clone(v.Metadata))
	if v.ReadOnly != nil {
		shown["readonly"] = policy.Flag(*v.ReadOnly)
	}
	return shown
}

// replicationStatus is nil for a volume with one copy, also while that copy moves.
func replicationStatus(v *volumes.Volume) any {
	staying, status := 0, "enabled"
	for _, c := range v.Copies {
		if !c.Leaving {
			staying++
		}
		if v.NeedsRebuild(c) {
			status = "error"
		}
	}
	if staying < 2 {
		return nil
	}
	return status
}

// poolOf returns the pool of a volume's first copy, or "".
func poolOf(rd state.Reader, v *volumes.Volume) string {
	if stores := v.Pools(rd); len(stores) > 0 {
		return stores[0].Pool()
	}
	return ""
}

// serviceID returns an id for the stores of a volume, or nil if it has none. It is the same on all
// hosts, so that users cannot tell which volumes share one.
func serviceID(v *volumes.Volume) any {
	if v.Store == "" {
		return nil
	}
	return uuids.Derive(uuids.OID, v.Store)
}

func (s service) summarizeVolumes(r *httpapi.Request) (any, error) {
	scope, err := scopeOf(r)
	if err != nil {
		return nil, err
	}
	_, all, err := s.ListVolumes(r.Context(), r.Caller, scope)
	if err != nil {
		return nil, err
	}
	size, values := int64(0), map[string][]string{}
	for _, v := range all {
		size += v.SizeGiB
		for key, value := range v.Metadata {
			values[key] = append(values[key], value)
		}
	}
	for key := range values {
		slices.Sort(values[key])
		values[key] = slices.Compact(values[key])
	}
	o := object{"total_count": len(all), "total_size": size}
	adder(r, o)(36, "metadata", values)
	return object{"volume-summary": o}, nil
}

func (s service) updateVolume(r *httpapi.Request, b updateBody) (any, error) {
	e := b.edit()
	if r.Version >= 53 && !e.Name.Set && !e.Description.Set && e.Metadata.IsZero() {
		return nil, httpapi.BadRequest("Specify the name, description or metadata to update.")
	}
	v, err := s.Update(r.Context(), r.Caller, volumeID(r), e)
	if err != nil {
		return nil, err
	}
	return object{"volume": viewVolume(r, r.Core.Stale(), v)}, nil
}

func volumeID(r *httpapi.Request) structs.VolumeID { return pathID[structs.VolumeID](r) }

const hintsKey = "OS-SCH-HNT:scheduler_hints"

func createVolumeSchema() *schema.Schema {
	v := fields{"size": orNull(aSize), "volume_type": aTextOrNull, "metadata": orNull(aMetadata),
		"availability_zone": orNull(aText), "multiattach": orNull(aBool), "snapshot_id": aUUIDOrNull,
		"source_volid": aUUIDOrNull, "image_id": aTextOrNull, "imageRef": aTextOrNull,
		"consistencygroup_id": aUUIDOrNull, "group_id": since(13, aTextOrNull), "backup_id": since(47, aUUIDOrNull),
	}.withLabels().object()
	delete(v, "additionalProperties")
	v["x-closed-from"] = 53
	const ids = `{"type": ["string", "array"], "format": "uuid", "items": ` + aUUID + `}`
	hints := `{"type": ["object", "null"], "properties": {"same_host": ` + ids + `, "different_host": ` + ids +
		`, "local_to_instance": ` + aUUIDOrNull + `}}`
	return schema.Must(object{"type": "object", "additionalProperties": false, "required": []string{"volume"},
		"properties": object{"volume": v, hintsKey: json.RawMessage(hints)}})
}

type createVolumeBody struct {
	labels
	Size               *body.FlexInt      `json:"size"`
	Type               string             `json:"volume_type"`
	Metadata           map[string]string  `json:"metadata"`
	Zone               string             `json:"availability_zone"`
	Multiattach        body.FlexBool      `json:"multiattach"`
	SnapshotID         structs.SnapshotID `json:"snapshot_id"`
	VolumeID           structs.VolumeID   `json:"source_volid"`
	ImageID            structs.ImageID    `json:"image_id"`
	ImageRef           structs.ImageID    `json:"imageRef"`
	BackupID           structs.BackupID   `json:"backup_id"`
	GroupID            string             `json:"group_id"`
	ConsistencyGroupID string             `json:"consistencygroup_id"`
}

// volumeIDs is a list of ids, or one id.
type volumeIDs []structs.VolumeID

// UnmarshalJSON reads either form.
func (ids *volumeIDs) UnmarshalJSON(b []byte) error {
	if b[0] == '"' {
		b = []byte("[" + string(b) + "]")
	}
	return json.Unmarshal(b, (*[]structs.VolumeID)(ids))
}

type hintsBody struct {
	SameHost        volumeIDs          `json:"same_host"`
	DifferentHost   volumeIDs          `json:"different_host"`
	LocalToInstance structs.InstanceID `json:"local_to_instance"`
}

func (s service) createVolume(r *httpapi.Request, b createVolumeBody) (any, error) {
	hints, err := decode[hintsBody](r, hintsKey)
	switch {
	case err != nil:
		return nil, err
	case bool(b.Multiattach):
		return nil, httpapi.BadRequest("The multiattach parameter has been removed. Use a volume type with the " +
			`extra spec multiattach="<is> True".`)
	}
	spec := volume.Spec{Name: b.name(), Description: b.description(), Type: b.Type, Zone: b.Zone, Metadata: b.Metadata,
		Origin: volumes.Origin{ImageID: cmp.Or(b.ImageRef, b.ImageID), SnapshotID: b.SnapshotID, VolumeID: b.VolumeID},
		Hints: volume.Hints{SameHost: hints.SameHost, DifferentHost: hints.DifferentHost,
			LocalToInstance: hints.LocalToInstance}}
	if b.Size != nil {
		spec.SizeGiB = int64(*b.Size)
	}
	if spec.GroupID = b.ConsistencyGroupID; r.Version >= 13 {
		spec.GroupID = cmp.Or(b.GroupID, spec.GroupID)
	}
	if r.Version >= 47 {
		spec.Origin.BackupID = b.BackupID
	}
	v, err := s.Create(r.Context(), r.Caller, spec)
	if err != nil {
		return nil, err
	}
	return object{"volume": viewVolume(r, r.Core.Stale(), v)}, nil
}

func (s service) deleteVolume(r *httpapi.Request) (any, error) {
	var o volume.DeleteOptions
	var err error
	if o.Cascade, err = queryBool(r, "cascade"); err == nil && r.Version >= 23 {
		o.Force, err = queryBool(r, "force")
	}
	if err != nil {
		return nil, err
	}
	return nil, s.Delete(r.Context(), r.Caller, volumeID(r), o)
}

package api

import (
	"cmp"
	"net/http"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
	"github.com/kilonova-cloud/kilonova/server/volume"
)

const volumeStatuses = `creating downloading available reserved attaching in-use detaching extending retyping uploading
	backing-up restoring-backup reverting awaiting-transfer maintenance deleting error error_deleting error_restoring
	error_extending error_backing-up`

func (s service) actionRoutes() []httpapi.Route {
	return actions("/volumes",
		action{name: "os-extend", rule: volume.RuleExtend, fields: fields{"new_size!": aSize},
			handle: withAction(s.extend)},
		action{name: "os-set_bootable", rule: volume.RuleUpdate, status: http.StatusOK,
			fields: fields{"bootable!": aBool}, handle: withAction(s.setBootable)},
		action{name: "os-update_readonly_flag", rule: volume.RuleSetReadOnly, fields: fields{"readonly!": aBool},
			handle: withAction(s.setReadOnly)},
		action{name: "os-retype", rule: volume.RuleRetype, handle: withAction(s.retype),
			fields: fields{"new_type!": aText, "migration_policy": `{"enum": ["on-demand", "never", null]}`}},
		action{name: "revert", since: 40, rule: volume.RuleRevert, fields: fields{"snapshot_id": aTextOrNull},
			handle: withAction(s.revert)},
		action{name: "os-reimage", since: 68, rule: volume.RuleReimage, handle: withAction(s.reimage),
			fields: fields{"image_id!": aUUID, "reimage_reserved": aBool}},
		action{name: "os-volume_upload_image", rule: volume.RuleUpload, handle: withAction(s.upload),
			fields: fields{"image_name!": aText, "force": aBool, "disk_format": `{"enum": ["raw", "qcow2"]}`,
				"container_format": `{"enum": ["bare", null]}`, "protected": since(1, aBool),
				"visibility": since(1, `{"enum": ["community", "public", "private", "shared"]}`)}},
		action{name: "os-force_delete", rule: volume.RuleForceDelete, handle: byID(s.ForceDelete)},
		action{name: "os-reset_status", rule: volume.RuleReset, handle: withAction(s.reset),
			fields: fields{"status": orNull(oneOf(volumeStatuses)), "attach_status": orNull(oneOf("attached detached")),
				"migration_status": orNull(oneOf("none starting migrating completing success error"))}},
		action{name: "os-migrate_volume", rule: volume.RuleMigrate, handle: withAction(s.migrate),
			fields: fields{"host": aTextOrNull, "cluster": since(16, aTextOrNull), "force_host_copy": aBool,
				"lock_volume": aBool}},
		action{name: "os-migrate_volume_completion", rule: volume.RuleCompleteMigration, status: http.StatusOK,
			fields: fields{"new_volume!": aUUID, "error": `{"type": ["string", "boolean", "null"]}`},
			handle: byID(s.CompleteMigration)},
	)
}

type extendBody struct {
	Size body.FlexInt `json:"new_size"`
}

func (s service) extend(r *httpapi.Request, b extendBody) (any, error) {
	return nil, s.Extend(r.Context(), r.Caller, volumeID(r), int64(b.Size), r.Version >= 42)
}

func (s service) setBootable(r *httpapi.Request, b map[string]body.FlexBool) (any, error) {
	return nil, s.SetBootable(r.Context(), r.Caller, volumeID(r), bool(b["bootable"]))
}

func (s service) setReadOnly(r *httpapi.Request, b map[string]body.FlexBool) (any, error) {
	return nil, s.SetReadOnly(r.Context(), r.Caller, volumeID(r), bool(b["readonly"]))
}

func (s service) retype(r *httpapi.Request, b map[string]string) (any, error) {
	return nil, s.Retype(r.Context(), r.Caller, volumeID(r), b["new_type"], b["migration_policy"] == "on-demand")
}

func (s service) revert(r *httpapi.Request, b map[string]structs.SnapshotID) (any, error) {
	return nil, s.Revert(r.Context(), r.Caller, volumeID(r), b["snapshot_id"])
}

type reimageBody struct {
	ImageID  structs.ImageID `json:"image_id"`
	Reserved body.FlexBool   `json:"reimage_reserved"`
}

func (s service) reimage(r *httpapi.Request, b reimageBody) (any, error) {
	return nil, s.Reimage(r.Context(), r.Caller, volumeID(r), b.ImageID, bool(b.Reserved))
}

type uploadBody struct {
	Name       string        `json:"image_name"`
	DiskFormat string        `json:"disk_format"`
	Visibility string        `json:"visibility"`
	Protected  body.FlexBool `json:"protected"`
}

func (s service) upload(r *httpapi.Request, b uploadBody) (any, error) {
	img := &images.Image{Name: b.Name, DiskFormat: cmp.Or(b.DiskFormat, "raw"), ContainerFormat: "bare",
		Visibility: cmp.Or(b.Visibility, "private"), Protected: bool(b.Protected)}
	rd, v, err := s.Upload(r.Context(), r.Caller, volumeID(r), img)
	if err != nil {
		return nil, err
	}
	t := volumes.GetType(rd, v.TypeID)
	record := withTimes(viewType(r, t), t.CreatedAt, t.UpdatedAt)
	if record["qos_specs_id"] = nil; r.Can(volume.RuleShowTypeQoS, r.Caller.Own()) {
		record["qos_specs_id"] = nullable(t.QoSID)
	}
	o := object{"id": v.ID, "status": volumes.Uploading, "size": v.SizeGiB, "display_description": v.Description,
		"updated_at": body.Micros(img.CreatedAt), "volume_type": record, "image_id": img.ID, "image_name": img.Name,
		"disk_format": img.DiskFormat, "container_format": img.ContainerFormat}
	add := adder(r, o)
	add(1, "visibility", img.Visibility)
	add(1, "protected", img.Protected)
	return object{r.Route.Action: o}, nil
}

// withTimes adds the columns that every record has in Cinder's database.
func withTimes(o object, created, updated structs.Time) object {
	o["created_at"], o["updated_at"] = body.Micros(created), updatedAt(created, updated)
	o["deleted"], o["deleted_at"] = false, nil
	return o
}

type resetBody struct {
	statusBody
	Attach    string                `json:"attach_status"`
	Migration body.Optional[string] `json:"migration_status"`
}

func (s service) reset(r *httpapi.Request, b resetBody) (any, error) {
	reset := volumes.Reset{Status: b.status(), Detach: strings.EqualFold(b.Attach, "detached")}
	if b.Migration.Set {
		reset.Migration = new(strings.TrimPrefix(strings.ToLower(text(b.Migration.Value)), "none"))
	}
	if reset == (volumes.Reset{}) && b.Attach == "" {
		return nil, httpapi.BadRequest("Specify status, attach_status or migration_status to reset.")
	}
	return nil, s.Reset(r.Context(), r.Caller, volumeID(r), reset)
}

type migrateBody struct {
	Host    string        `json:"host"`
	Cluster string        `json:"cluster"`
	Lock    body.FlexBool `json:"lock_volume"`
}

func (s service) migrate(r *httpapi.Request, b migrateBody) (any, error) {
	if err := checkHost(b.Host, b.Cluster); err != nil {
		return nil, s.afterPolicy(r, volumeID(r), err)
	}
	return nil, s.Migrate(r.Context(), r.Caller, volumeID(r), b.Host, bool(b.Lock))
}

// afterPolicy returns the refusal of a value, unless the volume is missing or the route's rule
// refuses the caller. Cinder checks these first.
func (s service) afterPolicy(r *httpapi.Request, id structs.VolumeID, refusal error) error {
	v, err := s.Volume(r.Context(), r.Caller, id)
	if err != nil {
		return err
	}
	return cmp.Or(r.Caller.Authorize(r.Route.Rule, volume.Owner(v)), refusal)
}

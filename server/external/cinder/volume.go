package cinder

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Time is a time as Cinder writes it: in UTC, without a zone.
type Time structs.Time

// UnmarshalJSON implements json.Unmarshaler.
func (t *Time) UnmarshalJSON(data []byte) error {
	var text string
	if err := json.Unmarshal(data, &text); err != nil || text == "" {
		return err
	}
	parsed, err := time.Parse("2006-01-02T15:04:05", text)
	*t = Time(structs.TimeOf(parsed))
	return err
}

// Volume is a volume of Cinder.
type Volume struct {
	ID            structs.VolumeID
	Status        volumes.Status
	Name          *string
	Description   *string
	SizeGiB       int64             `json:"size"`
	Zone          string            `json:"availability_zone"`
	Type          string            `json:"volume_type"`
	SnapshotID    string            `json:"snapshot_id"`
	ProjectID     structs.ProjectID `json:"os-vol-tenant-attr:tenant_id"` // a policy may hide it from users
	Migration     string            `json:"migration_status"`             // shown to administrators
	CreatedAt     Time              `json:"created_at"`
	Metadata      map[string]string
	ImageMetadata map[string]string `json:"volume_image_metadata"`
	Bootable      bool              `json:",string"`
	Encrypted     bool
	Multiattach   bool
	// Attachments has only the completed ones.
	Attachments []struct {
		InstanceID structs.InstanceID `json:"server_id"`
		Device     string
	}
}

func (v Volume) id() string { return string(v.ID) }

// Migrating reports whether Cinder is moving the volume to another back end.
func (v *Volume) Migrating() bool {
	return v.Status == "retyping" || slices.Contains([]string{"starting", "migrating", "completing"}, v.Migration)
}

// TargetOf reports whether this is the temporary volume to which another one is being moved.
func (v *Volume) TargetOf(id structs.VolumeID) bool { return v.Migration == "target:"+string(id) }

// CheckUsable returns KindInvalid for a volume that no host can give to a guest.
func (v *Volume) CheckUsable() error {
	if v.Encrypted {
		return volumes.Invalid("volume", "Volume %s is encrypted by the Block Storage service, whose keys this cloud "+
			"cannot read. Use a volume type without encryption.", v.ID)
	}
	return nil
}

// VolumeSpec describes a volume to create. Cinder chooses what is left out.
type VolumeSpec struct {
	SizeGiB           int64
	Name, Description *string
	Type, Zone        string
	Origin            volumes.Origin // an image or a snapshot
	Metadata          map[string]string
}

// Volumes returns the volumes of the user's project.
func (a *API) Volumes(ctx context.Context) ([]Volume, error) {
	return list[Volume](ctx, a, "volume", url.Values{})
}

// Volume returns a volume.
func (a *API) Volume(ctx context.Context, id structs.VolumeID) (*Volume, error) {
	return one[Volume](ctx, a, http.MethodGet, "volume", string(id), nil)
}

// CheckReattachable returns why another instance could not get a volume after the deletion of an instance.
func (a *API) CheckReattachable(ctx context.Context, id structs.VolumeID, ins structs.InstanceID) error {
	v, err := a.Volume(ctx, id)
	if err != nil {
		return err
	}
	usable := slices.Contains([]volumes.Status{volumes.Available, volumes.Reserved, volumes.Attaching, volumes.InUse},
		v.Status)
	for _, at := range v.Attachments {
		usable = usable && (at.InstanceID == ins || v.Multiattach)
	}
	if !usable {
		return volumes.Invalid("volume", "Volume %s cannot be attached: it is %s.", id, v.Status)
	}
	return v.CheckUsable()
}

// CheckType returns KindNotFound unless the user sees a volume type with a name or id.
func (a *API) CheckType(ctx context.Context, nameOrID string) error {
	var answer struct {
		Types []struct{ ID, Name string } `json:"volume_types"`
	}
	if err := a.call(ctx, http.MethodGet, "types?is_public=None", nil, &answer); err != nil {
		return err
	}
	for _, t := range answer.Types {
		if t.ID == nameOrID || t.Name == nameOrID {
			return nil
		}
	}
	return volumes.NotFound("Volume type", nameOrID)
}

// CreateVolume begins to create a volume.
func (a *API) CreateVolume(ctx context.Context, s VolumeSpec) (*Volume, error) {
	body := object{"size": s.SizeGiB, "name": s.Name, "description": s.Description, "metadata": s.Metadata}
	for name, value := range map[string]string{"volume_type": s.Type, "availability_zone": s.Zone,
		"imageRef": string(s.Origin.ImageID), "snapshot_id": string(s.Origin.SnapshotID)} {
		if value != "" {
			body[name] = value
		}
	}
	return one[Volume](ctx, a, http.MethodPost, "volume", "", body)
}

// ExtendVolume begins to grow a volume, also an attached one.
func (a *API) ExtendVolume(ctx context.Context, id structs.VolumeID, sizeGiB int64) error {
	return a.call(ctx, http.MethodPost, pathOf("volume", string(id))+"/action",
		object{"os-extend": object{"new_size": sizeGiB}}, nil)
}

// DeleteVolume begins to delete a volume.
func (a *API) DeleteVolume(ctx context.Context, id structs.VolumeID) error {
	return a.call(ctx, http.MethodDelete, pathOf("volume", string(id)), nil, nil)
}

// Snapshot is a snapshot of Cinder.
type Snapshot struct {
	ID, Status        string
	Name, Description *string
	VolumeID          structs.VolumeID  `json:"volume_id"`
	ProjectID         structs.ProjectID `json:"os-extended-snapshot-attributes:project_id"`
	SizeGiB           int64             `json:"size"`
	CreatedAt         Time              `json:"created_at"`
}

func (s Snapshot) id() string { return s.ID }

// Snapshots returns the snapshots of the user's project.
func (a *API) Snapshots(ctx context.Context) ([]Snapshot, error) {
	return list[Snapshot](ctx, a, "snapshot", url.Values{})
}

// Snapshot returns a snapshot.
func (a *API) Snapshot(ctx context.Context, id string) (*Snapshot, error) {
	return one[Snapshot](ctx, a, http.MethodGet, "snapshot", id, nil)
}

// CreateSnapshot begins to take a snapshot. force allows a volume in use.
func (a *API) CreateSnapshot(ctx context.Context, id structs.VolumeID, name, description *string,
	force bool) (*Snapshot, error) {
	return one[Snapshot](ctx, a, http.MethodPost, "snapshot", "", object{"volume_id": id, "name": name,
		"description": description, "force": force})
}

// DeleteSnapshot begins to delete a snapshot.
func (a *API) DeleteSnapshot(ctx context.Context, id string) error {
	return a.call(ctx, http.MethodDelete, pathOf("snapshot", id), nil, nil)
}

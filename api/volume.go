package api

import (
	"context"
	"net/http"
	"net/url"
	"strconv"
)

// Volume is a volume of the Block Storage API, and the state of its data. Events lack Type, Health,
// Attachments, Layout, Messages and Path.
type Volume struct {
	ID        string `json:"id"`
	Name      string `json:"name"`
	ProjectID string `json:"project_id"`
	Status    string `json:"status"`
	SizeGiB   int64  `json:"size_gib"`
	TypeID    string `json:"type_id"`
	Zone      string `json:"zone"`
	Encrypted bool   `json:"encrypted"`
	Moving    bool   `json:"moving,omitempty"` // to another store; it accepts no other work meanwhile
	CreatedAt Time   `json:"created_at"`
	UpdatedAt Time   `json:"updated_at"`

	Type        string             `json:"type"`
	Health      string             `json:"health"` // healthy, degraded, lost or in doubt
	Attachments []VolumeAttachment `json:"attachments"`
	Layout      *VolumeLayout      `json:"layout,omitempty"`   // for administrators
	Messages    []VolumeMessage    `json:"messages,omitempty"` // newest first; not in lists
	Path        *VolumePath        `json:"path,omitempty"`     // while it is attached; not in lists
}

// VolumePath is the way from a guest to the data of its volume.
type VolumePath struct {
	// Kind is direct if the hypervisor has the files, local or remote for NBD to a copy on the same or another host,
	// shared for a store that all hosts reach, or unknown.
	Kind   string `json:"kind"`
	Reason string `json:"reason"`           // why it is no faster one, or is changing
	Detail string `json:"detail,omitempty"` // for administrators
}

// VolumeAttachment says that an instance has a volume.
type VolumeAttachment struct {
	ID         string `json:"id"`
	InstanceID string `json:"instance_id"`
	Status     string `json:"status"`
	Device     string `json:"device"`
	Host       string `json:"host,omitempty"` // for administrators
}

// VolumeLayout says where the data of a volume is.
type VolumeLayout struct {
	Store      string       `json:"store"`
	Engine     string       `json:"engine"` // name of the host through which all reads and writes go
	Generation uint64       `json:"generation"`
	Job        string       `json:"job"` // that runs; "" if none does
	Copies     []VolumeCopy `json:"copies"`
	// TargetStore is the store that the volume is moving to.
	TargetStore string `json:"target_store,omitempty"`
}

// VolumeCopy is the data of a volume on one host.
type VolumeCopy struct {
	HostID  string `json:"host_id"`
	Host    string `json:"host"`
	Down    bool   `json:"down"`
	Stale   bool   `json:"stale"` // it lacks the writes since StaleAt, or has no data yet
	StaleAt Time   `json:"stale_at"`
	Leaving bool   `json:"leaving"` // it is removed when the others are in sync
	// Following says that the copy is being made only to be near the guest.
	Following bool `json:"following,omitempty"`
}

// VolumeMessage says why work on a volume has failed.
type VolumeMessage struct {
	Action    string `json:"action"`
	Cause     string `json:"cause"`
	Detail    string `json:"detail,omitempty"` // for administrators
	RequestID string `json:"request_id"`
	CreatedAt Time   `json:"created_at"`
}

// VolumeStore is a place for volumes on a host.
type VolumeStore struct {
	HostID      string `json:"host_id"`
	Host        string `json:"host"`
	Name        string `json:"name"`
	Zone        string `json:"zone"`
	Status      string `json:"status"` // up, down, problem or disabled
	Reason      string `json:"reason"` // of a problem, or for disabling it
	TotalGiB    int64  `json:"total_gib"`
	FreeGiB     int64  `json:"free_gib"`
	PromisedGiB int64  `json:"promised_gib"` // sum of the sizes of its volumes
	Volumes     int64  `json:"volumes"`
}

// VolumeFilter selects volumes. The zero value selects all of the token's project.
type VolumeFilter struct {
	Name        string
	Degraded    bool // only those that are not healthy
	AllProjects bool // for administrators
}

// Volumes lists volumes.
func (c *Client) Volumes(ctx context.Context, f VolumeFilter) ([]Volume, error) {
	return list[Volume](ctx, c, "/v1/volumes", url.Values{"name": {f.Name},
		"degraded": {strconv.FormatBool(f.Degraded)}, "all_projects": {strconv.FormatBool(f.AllProjects)}}, "volumes")
}

// Volume returns a volume with its newest messages.
func (c *Client) Volume(ctx context.Context, id string) (v Volume, err error) {
	return v, c.get(ctx, "/v1/volumes/"+url.PathEscape(id), nil, &v)
}

// RecoverVolume declares that the copy on a host, given by id or name, has the data of a volume that is
// lost or in doubt. Writes that only other copies have are lost. For administrators.
func (c *Client) RecoverVolume(ctx context.Context, id, host string) (v Volume, err error) {
	return v, c.put(ctx, "/v1/volumes/"+url.PathEscape(id)+"/recover", map[string]string{"host": host}, &v)
}

// AbandonVolumeMove gives up the move of a volume that a guest is copying, and sets its instance to error. Writes
// that only the new store has are lost. For administrators.
func (c *Client) AbandonVolumeMove(ctx context.Context, id string) error {
	response, err := c.do(ctx, http.MethodPut, "/v1/volumes/"+url.PathEscape(id)+"/abandon-move", nil, nil)
	if err != nil {
		return err
	}
	return response.Body.Close()
}

// VolumeStores lists the stores of all hosts. For administrators.
func (c *Client) VolumeStores(ctx context.Context) ([]VolumeStore, error) {
	return list[VolumeStore](ctx, c, "/v1/volume-stores", nil, "stores")
}

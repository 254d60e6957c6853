package api

import (
	"context"
	"net/http"
	"net/url"
)

// KeptDisk is data that the cluster has replaced and kept: the local disks of an instance, or a volume.
type KeptDisk struct {
	ID         string `json:"id"`   // for a volume, this is the volume's id
	Kind       string `json:"kind"` // local or volume
	ProjectID  string `json:"project_id"`
	InstanceID string `json:"instance_id"` // the instance that had the disks, which may be deleted; "" after a restore
	Name       string `json:"name"`        // the name of that instance, of its slot in a job, or of the kept volume
	Job        string `json:"job,omitempty"`
	Cause      string `json:"cause"` // evacuation, repair, cover, adoption, replacement, stop or restore
	// Disks are root, ephemeral0 and ephemeral1, as far as the instance had them. Without any, the host keeps only
	// the state of a TPM. After a restore, the only disk is volume.
	Disks   []string `json:"disks"`
	SizeGiB int64    `json:"size_gib"` // the sum of all disks; a root disk with the size of its image counts as 0
	// Status is available, unreachable (until its host is back), restoring or deleting.
	Status string `json:"status"`
	KeptAt Time   `json:"kept_at"`
	// Until is when the cluster deletes the disks. Without it they stay until a user deletes them.
	Until Time   `json:"until,omitzero"`
	Host  string `json:"host,omitempty"` // the host that keeps local disks; only administrators see it
}

// KeptDiskRestoreRequest describes the volume that gets a kept disk. A kept volume takes only Name.
type KeptDiskRestoreRequest struct {
	Disk       string `json:"disk,omitempty"`        // "" is the first of KeptDisk.Disks
	Name       string `json:"name,omitempty"`        // "" is the name of the instance and of the disk
	VolumeType string `json:"volume_type,omitempty"` // "" is the default
}

// KeptDiskRestore names the volume that gets a kept disk. It has the status creating until the disk is copied.
type KeptDiskRestore struct {
	VolumeID string `json:"volume_id"`
}

// DiskLoss says that an instance, or the slot of a job, has continued on blank disks.
type DiskLoss struct {
	ID         string `json:"id"`
	ProjectID  string `json:"project_id"`
	InstanceID string `json:"instance_id"` // the instance that had the disks, which may be deleted
	Name       string `json:"name"`        // the name of that instance, or of its slot in a job
	Job        string `json:"job,omitempty"`
	Cause      string `json:"cause"` // evacuation, repair or adoption
	LostAt     Time   `json:"lost_at"`
}

func allProjectsQuery(all bool) url.Values {
	if !all {
		return nil
	}
	return url.Values{"all_projects": {"true"}}
}

// KeptDisks returns the kept disks of the project, oldest first. allProjects is for administrators.
func (c *Client) KeptDisks(ctx context.Context, allProjects bool) ([]KeptDisk, error) {
	return list[KeptDisk](ctx, c, "/v1/kept-disks", allProjectsQuery(allProjects), "kept_disks")
}

// RestoreKeptDisk begins to copy a kept local disk to a new volume, and leaves the disk as it is. A kept volume
// becomes an ordinary volume.
func (c *Client) RestoreKeptDisk(ctx context.Context, id string,
	req KeptDiskRestoreRequest) (restore KeptDiskRestore, err error) {
	err = c.exchange(ctx, http.MethodPost, "/v1/kept-disks/"+url.PathEscape(id)+"/restore", nil, req, &restore)
	return restore, err
}

// DeleteKeptDisk begins to delete kept disks. A host that is down deletes them when it is back.
func (c *Client) DeleteKeptDisk(ctx context.Context, id string) error {
	return c.remove(ctx, "/v1/kept-disks/"+url.PathEscape(id), false)
}

// DiskLosses returns the losses that the project has not acknowledged, oldest first. allProjects is for administrators.
func (c *Client) DiskLosses(ctx context.Context, allProjects bool) ([]DiskLoss, error) {
	return list[DiskLoss](ctx, c, "/v1/disk-losses", allProjectsQuery(allProjects), "disk_losses")
}

// AcknowledgeDiskLoss ends the problem of a loss and of the instance's earlier losses. Backups from before them then
// expire by their policy again. Kept disks stay.
func (c *Client) AcknowledgeDiskLoss(ctx context.Context, id string) error {
	return c.remove(ctx, "/v1/disk-losses/"+url.PathEscape(id), false)
}

package api

import (
	"context"
	"net/http"
)

// CloudRestoreRequest chooses a backup of the cloud.
type CloudRestoreRequest struct {
	At     Time   `json:"at,omitzero"`      // the newest backup up to this time; zero is the newest one
	Target string `json:"target,omitempty"` // "" is any that the server has
	// AllowDamaged accepts a backup in which the data of images or objects is damaged. An empty cluster accepts
	// such a backup without it.
	AllowDamaged bool `json:"allow_damaged,omitempty"`
	// Replace accepts that the cluster has instances, volumes or buckets, and loses all changes since the backup.
	Replace bool `json:"replace,omitempty"`
}

// CloudRestore is the result of a restore of the cloud.
type CloudRestore struct {
	BackupID  string `json:"backup_id"`
	CreatedAt Time   `json:"created_at"`
	Index     uint64 `json:"index"` // of the restored state
	Instances int    `json:"instances"`
	Files     int    `json:"files"`   // of images and objects, which the servers lacked
	Missing   int    `json:"missing"` // such files that the backup lacks, or has with damage
	// KeptState is the id under which the servers keep the replaced state. It is "" if they could not keep it.
	KeptState string `json:"kept_state"`
	// Running counts the operations that ran at the time of the backup. Most of them have failed.
	Running int `json:"running_operations"`
	// Damaged describes up to 100 backups and files that the restore has passed over.
	Damaged *List `json:"damaged,omitempty"`
}

// RestoreCloud replaces the cluster's state, and brings its images and objects back. It returns at the end, which
// may take hours. A repetition reuses the data that has arrived.
func (c *Client) RestoreCloud(ctx context.Context, req CloudRestoreRequest, o RestoreOptions) (r CloudRestore,
	err error) {
	err = c.exchange(ctx, http.MethodPost, "/v1/operator/backup/restore", o.query(), req, &r)
	return r, err
}

// TakeOver makes a restored cloud the writer of its backup targets, image buckets and shared volume stores. Any other
// copy of the cluster can then make no backups.
func (c *Client) TakeOver(ctx context.Context) error {
	response, err := c.do(ctx, http.MethodPost, "/v1/operator/take-over", nil, nil)
	if err != nil {
		return err
	}
	return response.Body.Close()
}

// LostRestoreRequest asks for the next step in the restore of all that was on fenced hosts.
type LostRestoreRequest struct {
	DryRun bool `json:"dry_run,omitempty"`
	// Begun has the ids that earlier answers had as LostRestoring. Their restores are not begun again.
	Begun []string `json:"begun,omitempty"`
}

// The statuses of a LostRestore.
const (
	LostRestoring = "restoring"
	LostWaiting   = "waiting" // an instance, for its volumes
	LostNoBackup  = "no backup"
	LostRefused   = "refused"
	LostFailed    = "failed"
)

// LostRestore is a lost instance or volume.
type LostRestore struct {
	Kind      string `json:"kind"` // instance or volume
	ID        string `json:"id"`
	Name      string `json:"name"`
	ProjectID string `json:"project_id"`
	Status    string `json:"status"`
	Note      string `json:"note"`
	BackupID  string `json:"backup_id"`
	BackupAt  Time   `json:"backup_at"`
	RequestID string `json:"request_id"` // of the operations that restore an instance
}

// RestoreLost begins to restore lost volumes, and the lost instances whose volumes are there, with their ids.
// Repeat it while a volume is restoring or an instance is waiting. A volume that is back is left out.
func (c *Client) RestoreLost(ctx context.Context, req LostRestoreRequest) ([]LostRestore, error) {
	var answer struct {
		Lost []LostRestore `json:"lost"`
	}
	err := c.exchange(ctx, http.MethodPost, "/v1/operator/backup/restore-lost", nil, req, &answer)
	return answer.Lost, err
}

package api

import (
	"context"
	"net/http"
	"net/url"
)

// List is a list of strings. Structs hold a pointer to it, so that programs can compare them with ==.
type List []string

// ListOf returns a List of the strings, or nil if there are none.
func ListOf(texts []string) *List {
	if len(texts) == 0 {
		return nil
	}
	return new(List(texts))
}

// All returns the strings of a List, which may be nil.
func (l *List) All() []string {
	if l == nil {
		return nil
	}
	return *l
}

// Backup is a backup of an instance with all its disks, of a volume that no guest used, or of the cloud.
type Backup struct {
	ID   string `json:"id"`
	Kind string `json:"kind"` // instance, volume or cloud
	// SourceID and SourceName are those of the instance or volume, or the cluster's id and region.
	SourceID   string `json:"source_id"`
	SourceName string `json:"source_name"`
	// InstanceID and InstanceName repeat SourceID and SourceName for an instance.
	InstanceID   string `json:"instance_id"`
	InstanceName string `json:"instance_name"`
	ProjectID    string `json:"project_id"`
	Target       string `json:"target"`
	Policy       string `json:"policy"` // its name; "" for a backup that a user has asked for
	// Status is creating, available, failed, cancelled, damaged, missing or deleting.
	Status string `json:"status"`
	Error  string `json:"error"`
	// Consistency is that of the file systems: stopped, frozen, or crash as after a power cut.
	Consistency string `json:"consistency"`
	Disks       int    `json:"disks"`
	SizeBytes   int64  `json:"size_bytes"` // of the disks
	DataBytes   int64  `json:"data_bytes"` // of their parts that are not zero
	// LostFiles counts the images and objects that a backup of the cloud lacks, because no server had their data.
	LostFiles  int  `json:"lost_files"`
	CreatedAt  Time `json:"created_at"`
	Verifying  bool `json:"verifying"`
	VerifiedAt Time `json:"verified_at"`
	// UpkeepError says why the last verification or deletion among the source's backups has failed.
	UpkeepError string `json:"upkeep_error"`
	// LeftOut names the disks of the instance that the backup lacks: ephemeral disks, and volumes by id.
	LeftOut *List `json:"left_out,omitempty"`
	// Kept says why the backup does not expire, if its instance has lost its disks since.
	Kept string `json:"kept,omitempty"`
}

// BackupRequest asks for a backup.
type BackupRequest struct {
	InstanceID string `json:"instance_id"`
	Target     string `json:"target,omitempty"` // "" is the default
}

// BackupRestoreRequest restores a backup to a new instance with a name, in place, or to a new volume.
type BackupRestoreRequest struct {
	Name     string `json:"name,omitempty"`
	FlavorID string `json:"flavor_id,omitempty"` // "" is the old flavor
	// Networks has the id of the new network by the id or name of an old one; "" leaves its interfaces out.
	Networks   map[string]string `json:"networks,omitempty"`
	VolumeType string            `json:"volume_type,omitempty"` // of all disks; "" keeps the old types
	Zone       string            `json:"zone,omitempty"`
	ProjectID  string            `json:"project_id,omitempty"` // for administrators; "" is the token's
	Stopped    bool              `json:"stopped,omitempty"`    // leaves the new instance off

	// InPlace overwrites the disks of the stopped instance of which the backup was made.
	InPlace bool `json:"in_place,omitempty"`
	// InstanceID names another instance for InPlace, whose restore from this backup has broken off.
	InstanceID string `json:"instance_id,omitempty"`

	// Volume is the name of a new volume that gets one disk. It takes VolumeType, Zone and ProjectID.
	Volume string `json:"volume,omitempty"`
	// Disk counts from 0, which is the root disk. It may be nil if the backup has only one.
	Disk *int `json:"disk,omitempty"`
}

// BackupRestore is a restore that has begun. The instance's operations show its progress, or the volume's status.
type BackupRestore struct {
	InstanceID string   `json:"instance_id"`
	VolumeID   string   `json:"volume_id,omitempty"`
	RequestID  string   `json:"request_id"` // of those operations
	Notes      []string `json:"notes"`      // how a new instance or volume differs from the old one
}

// BackupKeep counts the backups of an instance that stay: the last ones, and the newest one in each of so many
// hours, days, weeks, months and years that have one.
type BackupKeep struct {
	Last    int `json:"last,omitempty"`
	Hourly  int `json:"hourly,omitempty"`
	Daily   int `json:"daily,omitempty"`
	Weekly  int `json:"weekly,omitempty"`
	Monthly int `json:"monthly,omitempty"`
	Yearly  int `json:"yearly,omitempty"`
}

// BackupPolicySpec says when instances are backed up, and which of those backups stay.
type BackupPolicySpec struct {
	Cron        string     `json:"cron"`
	TimeZone    string     `json:"time_zone,omitempty"` // "" is UTC
	Keep        BackupKeep `json:"keep"`
	Target      string     `json:"target,omitempty"`       // "" follows the default
	Tag         string     `json:"tag,omitempty"`          // selects instances; "" selects all
	AllProjects bool       `json:"all_projects,omitempty"` // also the cloud and detached volumes; for administrators
	// Exclude has the ids of instances and volumes that the policy leaves out. Administrators may also give the
	// ids of hosts and projects.
	Exclude *List `json:"exclude,omitempty"`
}

// BackupPolicy is a policy with the state of its instances.
type BackupPolicy struct {
	BackupPolicySpec
	ID        string `json:"id"`
	Name      string `json:"name"`
	ProjectID string `json:"project_id"`
	NextRun   Time   `json:"next_run"`
	Instances int    `json:"instances"` // that it selects
	Volumes   int    `json:"volumes"`   // that it selects by themselves
	// Pending counts the backups that are due, and have not failed since they became so.
	Pending int `json:"pending"`
	Overdue int `json:"overdue"` // instances, volumes, and the cloud
	// OverdueInstances has up to 100 of them. Only administrators see those of other projects.
	OverdueInstances []OverdueInstance `json:"overdue_instances"`
	// Skipped counts the sources that are due and cannot be backed up, and SkippedInstances has up to 100 of them.
	Skipped          int               `json:"skipped"`
	SkippedInstances []OverdueInstance `json:"skipped_instances,omitempty"`
	// Expiring and Dropped are only in the answer to a change. They count the backups that will expire because of it,
	// and the instances and volumes that the policy has ceased to cover.
	Expiring int `json:"expiring,omitempty"`
	Dropped  int `json:"dropped,omitempty"`
}

// OverdueInstance is an instance, or another source, whose backup has failed or is late.
type OverdueInstance struct {
	Kind       string `json:"kind"` // as in Backup
	ID         string `json:"id"`
	Name       string `json:"name"`
	LastBackup Time   `json:"last_backup"`
	Reason     string `json:"reason"`
}

// BackupFilter selects backups.
type BackupFilter struct {
	InstanceID  string
	AllProjects bool // for administrators
}

func backupPath(id string) string { return "/v1/backups/" + url.PathEscape(id) }

func backupPolicyPath(name string) string { return "/v1/backup-policies/" + url.PathEscape(name) }

// Backups lists backups, newest first.
func (c *Client) Backups(ctx context.Context, f BackupFilter) ([]Backup, error) {
	query := url.Values{}
	if f.InstanceID != "" {
		query.Set("instance", f.InstanceID)
	}
	if f.AllProjects {
		query.Set("all_projects", "true")
	}
	return list[Backup](ctx, c, "/v1/backups", query, "backups")
}

// Backup returns a backup.
func (c *Client) Backup(ctx context.Context, id string) (b Backup, err error) {
	err = c.get(ctx, backupPath(id), nil, &b)
	return b, err
}

// CreateBackup begins a backup, whose status is creating until it ends.
func (c *Client) CreateBackup(ctx context.Context, req BackupRequest) (b Backup, err error) {
	err = c.exchange(ctx, http.MethodPost, "/v1/backups", nil, req, &b)
	return b, err
}

// DeleteBackup begins to delete a backup. With force an administrator removes only its record.
func (c *Client) DeleteBackup(ctx context.Context, id string, force bool) error {
	return c.remove(ctx, backupPath(id), force)
}

// VerifyBackup begins to read a backup, and the others of its instance in the same target.
func (c *Client) VerifyBackup(ctx context.Context, id string) (b Backup, err error) {
	err = c.exchange(ctx, http.MethodPost, backupPath(id)+"/verify", nil, struct{}{}, &b)
	return b, err
}

// RestoreBackup begins a restore.
func (c *Client) RestoreBackup(ctx context.Context, id string, req BackupRestoreRequest) (r BackupRestore, err error) {
	err = c.exchange(ctx, http.MethodPost, backupPath(id)+"/restore", nil, req, &r)
	return r, err
}

// BackupPolicies lists the policies of the token's project.
func (c *Client) BackupPolicies(ctx context.Context) ([]BackupPolicy, error) {
	return list[BackupPolicy](ctx, c, "/v1/backup-policies", nil, "policies")
}

// BackupPolicy returns a policy by its name or id.
func (c *Client) BackupPolicy(ctx context.Context, name string) (p BackupPolicy, err error) {
	err = c.get(ctx, backupPolicyPath(name), nil, &p)
	return p, err
}

// SetBackupPolicy creates or replaces a policy.
func (c *Client) SetBackupPolicy(ctx context.Context, name string, spec BackupPolicySpec) (p BackupPolicy, err error) {
	err = c.put(ctx, backupPolicyPath(name), spec, &p)
	return p, err
}

// RunBackupPolicy makes all backups of a policy due. They have ended when its Pending is 0.
func (c *Client) RunBackupPolicy(ctx context.Context, name string) (p BackupPolicy, err error) {
	err = c.exchange(ctx, http.MethodPost, backupPolicyPath(name)+"/run", nil, struct{}{}, &p)
	return p, err
}

// DeleteBackupPolicy deletes a policy. Its backups stay.
func (c *Client) DeleteBackupPolicy(ctx context.Context, name string) error {
	return c.remove(ctx, backupPolicyPath(name), false)
}

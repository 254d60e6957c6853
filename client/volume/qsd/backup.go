package qsd

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/client/volume/qemuimg"
	"github.com/kilonova-cloud/kilonova/internal/wait"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

const (
	backupJob  = "backup"
	backupNode = "backup-target"

	// cleanTimeout limits the end of a backup whose context has ended.
	cleanTimeout = 30 * time.Second
)

type jobInfo struct{ ID, Status, Error string }

// Backup copies a node, as it is at the start of the call, to an existing disk of the same size. Clients
// continue to write meanwhile. Calls for one daemon must not overlap; a call cancels the backup that a
// killed process has left. It calls fixed, unless that is nil, when later writes no longer reach the copy.
func (d Daemon) Backup(ctx context.Context, source string, target qemuimg.Node, fixed func()) error {
	if err := d.endBackup(ctx); err != nil {
		return err
	}
	err := d.runBackup(ctx, source, target, fixed)
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanTimeout)
	defer cancel()
	return cmp.Or(err, d.endBackup(ctx))
}

func (d Daemon) runBackup(ctx context.Context, source string, target qemuimg.Node, fixed func()) error {
	node := qemuimg.Node{"node-name": backupNode, "detect-zeroes": "on"}
	maps.Copy(node, target)
	if err := d.Call(ctx, "blockdev-add", node, nil); err != nil {
		return err
	}
	if err := d.CheckHeaders(ctx); err != nil {
		return err
	}
	err := d.Call(ctx, "blockdev-backup", qemuimg.Node{"job-id": backupJob, "device": source, "target": backupNode,
		"sync": "full", "auto-dismiss": false}, nil)
	if err != nil {
		return err
	}
	if fixed != nil {
		fixed()
	}
	job, err := d.awaitBackup(ctx)
	switch {
	case err != nil:
		return err
	case job == nil:
		return errors.New("the daemon was replaced during a backup")
	case job.Error != "":
		return structs.Errorf(qemuimg.KindOf(job.Error), "the backup has failed: %s", job.Error)
	}
	return nil
}

// CheckHeaders refuses a daemon with a qcow2 file that keeps its data in another file, which could be any of this
// host. It asks the daemon, because other hosts can change a shared file after any check of it.
func (d Daemon) CheckHeaders(ctx context.Context) error {
	var nodes []struct {
		Image struct {
			Specific struct {
				Data struct {
					DataFile string `json:"data-file"`
				}
			} `json:"format-specific"`
		}
	}
	if err := d.Call(ctx, "query-named-block-nodes", qemuimg.Node{"flat": true}, &nodes); err != nil {
		return err
	}
	for _, n := range nodes {
		if n.Image.Specific.Data.DataFile != "" {
			return structs.Errorf(structs.KindInvalid, "the image has a data file, which is not allowed")
		}
	}
	return nil
}

// awaitBackup waits for the end of the backup, and returns nil if the daemon has none.
func (d Daemon) awaitBackup(ctx context.Context) (*jobInfo, error) {
	backoff := wait.Backoff{Min: 5 * time.Millisecond, Max: 250 * time.Millisecond}
	for {
		var jobs []jobInfo
		if err := d.Call(ctx, "query-jobs", nil, &jobs); err != nil {
			return nil, err
		}
		i := slices.IndexFunc(jobs, func(j jobInfo) bool { return j.ID == backupJob })
		if i < 0 {
			return nil, nil
		}
		if jobs[i].Status == "concluded" {
			return &jobs[i], nil
		}
		time.Sleep(backoff.Next())
	}
}

// endBackup cancels the backup and closes its target, as far as they exist.
func (d Daemon) endBackup(ctx context.Context) error {
	_ = d.Call(ctx, "job-cancel", qemuimg.Node{"id": backupJob}, nil) // fails unless the job runs
	job, err := d.awaitBackup(ctx)
	if job != nil {
		err = d.Call(ctx, "job-dismiss", qemuimg.Node{"id": backupJob}, nil)
	}
	if err != nil {
		return err
	}
	err = d.Call(ctx, "blockdev-del", qemuimg.Node{"node-name": backupNode}, nil)
	if err != nil && strings.Contains(err.Error(), "Failed to find node") {
		return nil
	}
	return err
}

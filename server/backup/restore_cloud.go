package backup

import (
	"bytes"
	"context"
	"errors"
	"iter"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/kilonova-cloud/kilonova/api"
	statefile "github.com/kilonova-cloud/kilonova/nomadlike/backup"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/objects"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/backup/target"
)

// RestoreCloud replaces the state with that in a backup, and brings back the images and objects that it names. The
// caller must be entitled to that. check may refuse the state; it is called before the data is written, and again
// before the state is. keep then returns the id under which it has kept the present state, or refuses too.
func (s *Service) RestoreCloud(ctx context.Context, req *api.CloudRestoreRequest,
	check func(info *statefile.Info, state []byte) error, keep func() (string, error)) (*api.CloudRestore, error) {
	var snapshot []byte
	found, skipped, err := s.findCloud(ctx, req, func(b target.CloudBackup) (err error) {
		snapshot, err = b.Folder.ReadState(ctx, b.Manifest)
		return err
	})
	if err != nil {
		return nil, err
	}
	folder, m := found.Folder, found.Manifest
	inUse, err := s.isInUse(ctx)
	if err != nil {
		return nil, err
	}
	if inUse && !req.Replace { // the command may have been meant for a new cloud
		return nil, conflict("this cloud has instances, volumes or buckets, and would lose all changes since %s: check "+
			"that it is the right one, and give -replace", m.CreatedAt.Format(time.RFC3339))
	}
	saved := state.NewStore()
	if err := saved.Restore(bytes.NewReader(snapshot)); err != nil {
		return nil, invalid("cannot decode the state that version %s has saved: %v", m.Cloud.Version, err)
	}
	info := statefile.Describe(saved.Snapshot(), m.Cloud.Version, m.CreatedAt)
	running := info.Running
	if !inUse { // an empty cloud has nothing to lose, and an older backup would restore less
		info.Running = 0
	}
	if err := check(&info, snapshot); err != nil {
		return nil, err
	}
	r := &cloudReader{folder: folder, manifest: m, shelves: s.shelves(saved.Snapshot())}
	if err := r.putBack(ctx); err != nil {
		return nil, err
	}
	if len(r.damaged) > 0 && inUse && !req.AllowDamaged {
		return nil, conflict("backup %s has damaged data of %d images or objects, such as %s: choose another one with "+
			"-at, or give -allow-damaged to restore the rest", m.ID, len(r.damaged), r.damaged[0])
	}
	if err := check(&info, snapshot); err != nil {
		return nil, err
	}
	kept, err := keep()
	if err != nil {
		return nil, err
	}
	index, err := s.core.Restore(ctx, snapshot)
	if err != nil {
		return nil, err
	}
	s.Logger.Info("cloud restored", "backup_id", m.ID, "saved_at", m.CreatedAt)
	ctx = context.WithoutCancel(ctx)
	// The replaced state may have removed data since it was found to be there.
	err = r.putBack(ctx)
	unreadable, scanErr := s.scanAll(ctx)
	if err := errors.Join(err, scanErr); err != nil {
		return nil, structs.Errorf(structs.KindOf(err), "the state was restored, but its data and backups could not be "+
			"checked: %v; log in with the restored password, and repeat the command with -replace", err)
	}
	for _, name := range r.damaged {
		skipped = append(skipped, "the data of "+name)
	}
	for _, id := range slices.Compact(unreadable) {
		if id != m.Cloud.ClusterID {
			skipped = append(skipped, "a manifest of the instance or volume "+id)
		}
	}
	return &api.CloudRestore{BackupID: m.ID, CreatedAt: api.Time{Time: m.CreatedAt}, Index: index,
		Instances: info.Instances, Files: r.written, Missing: len(r.damaged) + len(m.Cloud.Lost), Running: running,
		KeptState: kept, Damaged: api.ListOf(skipped[:min(len(skipped), maxDamagedShown)])}, nil
}

const maxDamagedShown = 100

// isInUse reports whether the cloud has data that a restore would replace.
func (s *Service) isInUse(ctx context.Context) (bool, error) {
	rd, err := s.core.Read(ctx)
	if err != nil {
		return false, err
	}
	return !isEmpty(instances.AllInstances(rd)) || !isEmpty(volumes.Volumes(rd)) || !isEmpty(objects.Buckets(rd)), nil
}

func isEmpty[T any](all iter.Seq[T]) bool {
	for range all {
		return false
	}
	return true
}

func (s *Service) findCloud(ctx context.Context, req *api.CloudRestoreRequest,
	read func(target.CloudBackup) error) (found target.CloudBackup, skipped []string, _ error) {
	targets := s.Targets.Own
	if req.Target != "" {
		t, err := s.Targets.own(req.Target)
		if err != nil {
			return found, nil, invalid("%v: send the command to a server that has it", err)
		}
		targets = []*target.Target{t}
	}
	if len(targets) == 0 {
		return found, nil, conflict("this server has no backup target: add the block server.backup.target to its " +
			"configuration, or send the command to a server that has one")
	}
	return target.FindCloud(ctx, targets, req.At.Time, read)
}

// cloudReader brings back the files in one backup of the cloud.
type cloudReader struct {
	folder   *target.Folder
	manifest *target.Manifest
	shelves  []shelf

	mu      sync.Mutex // guards the fields below
	written int
	damaged []string
}

// putBack writes the files that the servers lack. A repetition goes on where it has stopped.
func (r *cloudReader) putBack(ctx context.Context) error {
	r.damaged = nil
	group, running := errgroup.WithContext(ctx)
	group.SetLimit(parallelPacks)
	for _, to := range r.shelves {
		for _, d := range r.manifest.Disks {
			if strings.HasPrefix(d.Name, to.prefix) {
				group.Go(func() error { return r.putPackBack(running, to, &d) })
			}
		}
	}
	return group.Wait()
}

func (r *cloudReader) putPackBack(ctx context.Context, to shelf, d *target.Disk) error {
	for f, data := range r.folder.OpenDisk(ctx, d).Files {
		written, err := to.putBack(ctx, f, data)
		if err != nil && !errors.Is(err, target.ErrDamaged) {
			return err
		}
		r.mu.Lock()
		if err != nil {
			r.damaged = append(r.damaged, to.prefix+f.Name)
		} else if written {
			r.written++
		}
		r.mu.Unlock()
	}
	return nil
}

package backup

import (
	"context"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/steps"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/tasks"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/worker"
	"github.com/kilonova-cloud/kilonova/server/backup/target"
)

// RunTasks saves the cloud, and prunes and verifies folders, until ctx ends.
func (s *Service) RunTasks(ctx context.Context) {
	w := worker.New(worker.Options{Logger: s.Logger})
	w.Handle(backups.PruneTask, map[steps.Name]worker.Func{backups.StepPrune: s.prune})
	w.Handle(backups.VerifyTask, map[steps.Name]worker.Func{backups.StepVerify: s.verify})
	w.Handle(backups.CloudTask, map[steps.Name]worker.Func{backups.StepSaveCloud: s.saveCloud})
	w.Run(ctx, s.core, s.Targets.ServerID)
}

// folderOf returns the folder of a task. Unless the task only reads, this cloud is then the target's writer.
func (s *Service) folderOf(ctx context.Context, k backups.Key, mayOnlyRead bool) (state.Reader, *target.Folder, error) {
	t, err := s.Targets.own(k.Target)
	if err != nil { // as KindUnavailable, it makes another server try
		return nil, nil, structs.Errorf(structs.KindUnavailable, "%v", err)
	}
	folder := folderIn(t, k)
	err = s.claim(ctx, t)
	if mayOnlyRead && structs.IsKind(err, structs.KindConflict) {
		folder = folder.Foreign()
	} else if err != nil {
		return nil, nil, err
	}
	rd, err := s.core.Read(ctx)
	return rd, folder, err
}

func (s *Service) prune(ctx context.Context, task *tasks.Task) error {
	req := &backups.PrunedRequest{Key: backups.KeyOf(task.Subject)}
	rd, folder, err := s.folderOf(ctx, req.Key, false)
	if err != nil {
		return err
	}
	var manifests []string
	for b := range backups.InFolder(rd, req.Key) {
		if b.Status != backups.Deleting {
			continue
		}
		req.IDs = append(req.IDs, b.ID)
		// A run that counts as failed may have written its manifest. That stays, and the next scan finds it.
		if b.Content != nil {
			manifests = append(manifests, string(b.ID))
		}
	}
	req.Stored, err = folder.Prune(ctx, manifests)
	if err != nil {
		return err
	}
	_, err = backups.Pruned.Propose(ctx, s.core, req)
	return err
}

func (s *Service) verify(ctx context.Context, task *tasks.Task) error {
	k := backups.KeyOf(task.Subject)
	rd, folder, err := s.folderOf(ctx, k, true)
	if err != nil {
		return err
	}
	var ids []string
	for b := range backups.InFolder(rd, k) {
		if backups.CheckRestorable(rd, b.ID) == nil {
			ids = append(ids, string(b.ID))
		}
	}
	damaged, err := folder.Verify(ctx, ids)
	if err != nil {
		return err
	}
	req := &backups.VerifiedRequest{}
	for _, id := range ids {
		req.Verdicts = append(req.Verdicts, backups.Verdict{ID: structs.InstanceBackupID(id), Damage: damaged[id]})
		if damaged[id] != "" {
			s.Logger.Error("backup is damaged", "backup_id", id, "source", k.Source(), "error", damaged[id])
		}
	}
	_, err = backups.Verified.Propose(ctx, s.core, req)
	return err
}

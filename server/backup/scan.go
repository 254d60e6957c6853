package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/duty"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/server/backup/target"
)

// scanInterval is how soon the backups of another cloud appear.
const scanInterval = 15 * time.Minute

// RunScans compares the targets of this server with the records until ctx ends.
func (s *Service) RunScans(ctx context.Context) {
	if len(s.Targets.Own) == 0 {
		return
	}
	loop := duty.Loop{Every: scanInterval, Retry: 2 * time.Second, MaxRetry: scanInterval}
	loop.Run(ctx, func(*duty.Round) error { return s.Scan(ctx) })
}

// Scan adds the backups that only the targets have, marks those that they have lost, and expires old ones.
func (s *Service) Scan(ctx context.Context) (failures error) {
	for _, t := range s.Targets.Own {
		if err := s.scanTarget(ctx, t); err != nil {
			failures = errors.Join(failures, fmt.Errorf("target %s: %w", t.Name(), err))
		}
	}
	return failures
}

// ownScan serves methodScan.
func (s *Service) ownScan(ctx context.Context, req *peerRequest) (*peerReply, error) {
	t, err := s.Targets.own(req.Target)
	if err != nil {
		return nil, err
	}
	return &peerReply{}, s.scanTarget(ctx, t)
}

// scanTarget goes on after the failure of a folder, and returns the first one.
func (s *Service) scanTarget(ctx context.Context, t *target.Target) (failure error) {
	rd, err := s.core.Read(ctx)
	if err != nil {
		return err
	}
	keys := map[backups.Key]bool{}
	for kind, name := range folderKinds {
		ids, err := t.Sources(ctx, name)
		if err != nil {
			return err
		}
		for _, id := range ids {
			keys[backups.Key{Target: t.Name(), Kind: kind, SourceID: id}] = true
		}
	}
	for f := range backups.Folders(rd) {
		if f.Target == t.Name() {
			keys[f.Key] = true
		}
	}
	for k := range keys {
		err := s.scanFolder(ctx, t, k)
		if structs.Transient(err) || ctx.Err() != nil {
			return err
		}
		if err != nil && failure == nil {
			failure = fmt.Errorf("%s: %w", k.Source(), err)
		}
	}
	return failure
}

// scanFolder expires backups only after it has compared the records with the manifests. A restored state may have
// records of backups that are gone, which must not count as kept.
func (s *Service) scanFolder(ctx context.Context, t *target.Target, k backups.Key) error {
	rd, err := s.core.Read(ctx) // before the listing, which then has each backup that is available here
	if err != nil {
		return err
	}
	folder := folderIn(t, k)
	listed, err := folder.Backups(ctx)
	if err != nil {
		return err
	}
	req := &backups.ScanRequest{Key: k, ServerID: s.Targets.ServerID, ReadOnly: t.ReadOnly(), Now: s.now()}
	var unreadable error
	for _, name := range listed {
		b := backups.Get(rd, structs.InstanceBackupID(name))
		if !b.NeedsManifest() && (b.Target == t.Name() || !s.forgetRenamed(ctx, b)) {
			continue
		}
		m, err := folder.Manifest(ctx, name)
		if err == nil {
			req.Found = append(req.Found, recordOf(m))
		} else if !structs.IsKind(err, structs.KindNotFound) { // it was pruned just now
			unreadable = err
		}
	}
	for b := range backups.InFolder(rd, req.Key) {
		if backups.CheckRestorable(rd, b.ID) == nil && !slices.Contains(listed, string(b.ID)) {
			s.Logger.Warn("the target has lost a backup", "backup_id", b.ID, "target", t.Name())
			req.Lost = append(req.Lost, b.ID)
		}
	}
	f := backups.GetFolder(rd, req.Key)
	if len(req.Found)+len(req.Lost) > 0 || (f != nil && f.ReadOnly != t.ReadOnly()) {
		if _, err := backups.Scan.Propose(ctx, s.core, req); err != nil {
			return err
		}
	}
	if t.ReadOnly() {
		return unreadable
	}
	return errors.Join(unreadable, s.expire(ctx, req.Key))
}

// forgetRenamed removes the record of a backup that another target has, if no server knows its own target any more.
// It reports whether it has done so.
func (s *Service) forgetRenamed(ctx context.Context, b *backups.Backup) bool {
	_, err := s.Targets.writable(ctx, b.Target)
	if !structs.IsKind(err, structs.KindInvalid) {
		return false
	}
	_, err = commands.BackupDelete.Propose(ctx, s.core, &commands.BackupDeleteRequest{ID: b.ID, Forget: true})
	return err == nil
}

func (s *Service) expire(ctx context.Context, k backups.Key) error {
	rd, err := s.core.Read(ctx)
	if err != nil {
		return err
	}
	for _, b := range expired(rd, k, s.Now()) {
		_, err := commands.BackupDelete.Propose(ctx, s.core, &commands.BackupDeleteRequest{ID: b.ID})
		if err == nil {
			s.Logger.Info("backup expired", "backup_id", b.ID, "source", b.Source(), "status", b.Status)
		}
		// It is being restored, or another server was faster.
		if err != nil && !structs.IsKind(err, structs.KindConflict) && !structs.IsKind(err, structs.KindNotFound) {
			return err
		}
	}
	return nil
}

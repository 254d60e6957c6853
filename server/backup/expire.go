package backup

import (
	"context"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/server/backup/target"
)

// expire deletes the backups in a folder that have expired. The caller has just compared the records with the
// manifests: a restored state may have records of backups that are gone, which must not count as kept.
func (s *Service) expire(ctx context.Context, t *target.Target, k backups.Key) error {
	now, ok := s.core.WallClock().Trusted()
	if !ok {
		return nil
	}
	rd, err := s.core.Read(ctx)
	if err != nil {
		return err
	}
	all := Expired(rd, k, now)
	for successor, replaced := range successors(rd, k, all) {
		damage, err := folderIn(t, k).VerifySuccessor(ctx, string(successor), replaced)
		if err != nil {
			return err
		}
		if damage != "" {
			return s.markDamaged(ctx, k, successor, damage)
		}
	}
	// Reading may have taken long, and the policy may have changed meanwhile.
	rd, err = s.core.Read(ctx)
	if err != nil {
		return err
	}
	for _, b := range Expired(rd, k, now) {
		if !slices.ContainsFunc(all, func(checked *backups.Backup) bool { return checked.ID == b.ID }) {
			continue
		}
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

// successors returns the backups in whose favour others expire, each with the ids of those. They are the newest one
// of each policy, and those that are kept for a loss of disks.
func successors(rd state.Reader, k backups.Key, expired []*backups.Backup) map[structs.InstanceBackupID][]string {
	all, kept := map[structs.InstanceBackupID][]string{}, KeptForLoss(rd, k)
	for _, old := range expired {
		if old.Content == nil {
			continue
		}
		next := newest(state.Where(backups.InFolder(rd, k), func(b *backups.Backup) bool {
			return b.PolicyID == old.PolicyID
		}))
		all[next.ID] = append(all[next.ID], string(old.ID))
		for id, loss := range kept {
			if id != next.ID && !old.BegunAfter(loss.Index) {
				all[id] = append(all[id], string(old.ID))
			}
		}
	}
	return all
}

// markDamaged records the damage of a backup, and asks for a verification that finds the others with it.
func (s *Service) markDamaged(ctx context.Context, k backups.Key, id structs.InstanceBackupID, damage string) error {
	s.Logger.Error("backup is damaged", "backup_id", id, "source", k.Source(), "error", damage)
	defer s.askVerification(ctx, k)
	_, err := backups.Verified.Propose(ctx, s.core,
		&backups.VerifiedRequest{Verdicts: []backups.Verdict{{ID: id, Damage: damage}}})
	return err
}

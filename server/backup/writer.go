package backup

import (
	"context"
	"errors"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/server/backup/target"
)

// claim makes sure that no other cloud writes to a target, not even the one of which this is a restored copy.
func (s *Service) claim(ctx context.Context, t *target.Target) error {
	rd, err := s.core.Read(ctx)
	if err != nil {
		return err
	}
	if backups.AwaitsTakeOver(rd) {
		return backups.ErrAwaitsTakeOver
	}
	restoredAt, dated := backups.RestoredAt(rd)
	if !dated {
		restoredAt, err = backups.DateHistory.Propose(ctx, s.core, &backups.Writer{Since: s.now()})
		if err != nil {
			return err
		}
	}
	cluster := settings.GetClusterSettings(rd).ClusterID
	return t.Claim(ctx, target.Writer{Cluster: cluster, RestoredAt: restoredAt.Time()})
}

// TakeOver makes this cloud the writer of its backup targets, image buckets and shared volume stores, in place of any
// other copy of the same cluster. The caller must be entitled to that.
func (s *Service) TakeOver(ctx context.Context) error {
	req := &commands.TakeOverRequest{Since: s.now()}
	var used []*target.Target
	for _, t := range s.Targets.Own {
		if t.ReadOnly() {
			continue
		}
		writer, err := t.Writer(ctx)
		if writer != nil { // its date may be from a wrong clock
			req.Since = max(req.Since, structs.TimeOf(writer.RestoredAt)+1)
		}
		if writer != nil || err != nil {
			used = append(used, t)
		}
	}
	if _, err := commands.TakeOver.Propose(ctx, s.core, req); err != nil {
		return err
	}
	var failures error
	for _, t := range used {
		failures = errors.Join(failures, s.claim(ctx, t))
	}
	_, err := s.scanAll(ctx) // the records of folders say whether they can be changed
	if failures == nil {
		failures = err
	}
	if failures != nil {
		return structs.Errorf(structs.KindOf(failures), "the cloud has taken over, except that %v", failures)
	}
	return nil
}

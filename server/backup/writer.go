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
	err = t.Claim(ctx, target.Writer{Cluster: cluster, RestoredAt: restoredAt.Time()})
	if err == nil || structs.IsKind(err, structs.KindConflict) {
		s.noteClaim(t, err != nil)
	}
	return err
}

// noteClaim causes a scan when a target begins or ceases to refuse this cloud, so that the status shows it. Further
// refusals cause none, because the scan claims too.
func (s *Service) noteClaim(t *target.Target, refused bool) {
	last, _ := s.refused.Swap(t.Name(), refused)
	if wasRefused, _ := last.(bool); wasRefused != refused {
		s.scanSoon()
	}
}

// checkTakeOver refuses a take-over that could change nothing: the cloud does not wait for one, and other clusters
// write to all its used targets.
func (s *Service) checkTakeOver(ctx context.Context, used []*target.Target) error {
	rd, err := s.core.Read(ctx)
	if err != nil || backups.AwaitsTakeOver(rd) || len(used) == 0 {
		return err
	}
	for _, t := range used {
		if t.CheckCluster(ctx, settings.GetClusterSettings(rd).ClusterID) == nil {
			return nil
		}
	}
	return conflict("there is nothing to take over: the backup target %q is written by another cluster, and this "+
		"cloud is no restored copy of it; to make it one, run `kilonova operator backup restore`", used[0].Name())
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
	if err := s.checkTakeOver(ctx, used); err != nil {
		return err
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
		return structs.Errorf(structs.KindOf(failures), "the cloud has taken over, but cannot use all its backup "+
			"targets: %v", failures)
	}
	return nil
}

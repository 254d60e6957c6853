package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/duty"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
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
	// A restore or a take-over changes whether this cloud writes to its targets. Round.Watch would miss that after a
	// failed scan, which is the usual case on a new server.
	history := s.watchHistory()
	stop := duty.Go(ctx, func(ctx context.Context) {
		for history.Wait(ctx) == nil {
			history = s.watchHistory()
			s.scanSoon()
		}
	})
	defer stop()
	loop := duty.Loop{Every: scanInterval, Retry: 2 * time.Second, MaxRetry: scanInterval, Wake: s.scanNow}
	loop.Run(ctx, func(*duty.Round) error { return s.Scan(ctx) })
}

// watchHistory returns a set that changes with the next restore or take-over.
func (s *Service) watchHistory() *state.WatchSet {
	read := state.NewWatchSet()
	backups.RestoredAt(s.core.Stale().Watching(read))
	return read
}

// scanSoon makes RunScans begin a round, after the present one if there is one.
func (s *Service) scanSoon() {
	select {
	case s.scanNow <- struct{}{}:
	default:
	}
}

// Scan adds the backups that only the targets have, marks those that they have lost, and expires old ones. It also
// reports a damaged manifest, and a target that another cloud writes to.
func (s *Service) Scan(ctx context.Context) (failures error) {
	for _, t := range s.Targets.Own {
		scan := &targetScan{Service: s, target: t, expires: true}
		if err := errors.Join(scan.run(ctx), scan.unwritable, scan.damage); err != nil {
			failures = errors.Join(failures, fmt.Errorf("target %s: %w", t.Name(), err))
		}
	}
	return failures
}

// ownScan serves methodScan. It expires nothing, and fails only if it cannot read the target.
func (s *Service) ownScan(ctx context.Context, req *peerRequest) (*peerReply, error) {
	t, err := s.Targets.own(req.Target)
	if err != nil {
		return nil, err
	}
	scan := &targetScan{Service: s, target: t}
	err = scan.run(ctx)
	return &peerReply{Unreadable: scan.unreadable}, err
}

// scanAll scans the targets of this server, and has other servers scan those of which there are records. It returns
// the ids of the sources that have a damaged manifest without a record.
func (s *Service) scanAll(ctx context.Context) (unreadable []string, _ error) {
	rd, err := s.core.Read(ctx)
	if err != nil {
		return nil, err
	}
	names := map[string]bool{}
	for _, t := range s.Targets.Own {
		names[t.Name()] = true
	}
	for f := range backups.Folders(rd) {
		names[f.Target] = true
	}
	for name := range names {
		reply, err := s.Targets.ask(ctx, methodScan, &peerRequest{Key: backups.Key{Target: name}}, s.ownScan)
		if structs.IsKind(err, structs.KindNotSupported) { // a target that no server has is gone
			continue
		}
		if err != nil {
			return nil, err
		}
		unreadable = append(unreadable, reply.Unreadable...)
	}
	return unreadable, nil
}

// targetScan is one comparison of a target with the records.
type targetScan struct {
	*Service
	target   *target.Target
	expires  bool
	readOnly bool

	// unwritable says why this cloud cannot write to a target that it is meant to write to.
	unwritable error
	// unreadable has the ids of the sources with a damaged manifest that has no record. damage is the first such
	// error.
	unreadable []string
	damage     error
}

// checkWriter finds out whether this cloud may change the target. It leaves an unused target as it is.
func (s *targetScan) checkWriter(ctx context.Context, rd state.Reader) {
	if s.target.ReadOnly() || backups.AwaitsTakeOver(rd) {
		s.readOnly = true
		return
	}
	writer, err := s.target.Writer(ctx)
	if writer != nil {
		err = s.claim(ctx, s.target)
	}
	s.unwritable, s.readOnly = err, structs.IsKind(err, structs.KindConflict)
}

// run goes on after the failure of a folder, and returns the first one.
func (s *targetScan) run(ctx context.Context) (failure error) {
	rd, err := s.core.Read(ctx)
	if err != nil {
		return err
	}
	t := s.target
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
	s.checkWriter(ctx, rd)
	if structs.Transient(s.unwritable) { // the target may be another cloud's, whose deletions are no losses
		err, s.unwritable = s.unwritable, nil
		return err
	}
	for k := range keys {
		err := s.folder(ctx, k)
		if structs.Transient(err) || ctx.Err() != nil {
			return err
		}
		if err != nil && failure == nil {
			failure = fmt.Errorf("%s: %w", k.Source(), err)
		}
	}
	return failure
}

// folder compares the records of a folder with its manifests, and then expires old backups if it may.
func (s *targetScan) folder(ctx context.Context, k backups.Key) error {
	rd, err := s.core.Read(ctx) // before the listing, which then has each backup that is available here
	if err != nil {
		return err
	}
	listed, err := folderIn(s.target, k).Backups(ctx)
	if err != nil {
		return err
	}
	req := &backups.ScanRequest{Key: k, ServerID: s.Targets.ServerID, ReadOnly: s.readOnly, Now: s.now()}
	var failure error
	req.Found, failure = s.newRecords(ctx, rd, k, listed)
	for b := range backups.InFolder(rd, k) {
		if backups.CheckRestorable(rd, b.ID) == nil && !slices.Contains(listed, string(b.ID)) {
			s.Logger.Warn("the target has lost a backup", "backup_id", b.ID, "target", k.Target)
			req.Lost = append(req.Lost, b.ID)
		}
	}
	f := backups.GetFolder(rd, k)
	if len(req.Found)+len(req.Lost) > 0 || (f != nil && f.ReadOnly != s.readOnly) {
		if _, err := backups.Scan.Propose(ctx, s.core, req); err != nil {
			return err
		}
	}
	if !s.expires || s.readOnly || s.unwritable != nil {
		return failure
	}
	return errors.Join(failure, s.expire(ctx, s.target, k))
}

// newRecords returns the records of the listed manifests that the state lacks. After an error it returns those that
// it could make.
func (s *targetScan) newRecords(ctx context.Context, rd state.Reader, k backups.Key,
	listed []string) (records []backups.Backup, failure error) {
	folder := folderIn(s.target, k)
	checker := folder.Checker()
	for _, name := range listed {
		b := backups.Get(rd, structs.InstanceBackupID(name))
		if !b.NeedsManifest() && (b.Target == k.Target || !s.forgetRenamed(ctx, b)) {
			continue
		}
		m, err := folder.Manifest(ctx, name)
		var damage string
		if err == nil {
			damage, err = checker.Check(ctx, m)
		}
		switch {
		case err == nil:
			record := recordOf(m)
			record.Error = damage
			records = append(records, record)
		case errors.Is(err, target.ErrDamaged):
			s.unreadable = append(s.unreadable, k.SourceID)
			s.damage = cmp.Or(s.damage, fmt.Errorf("%w; delete that file", err))
		case !structs.IsKind(err, structs.KindNotFound): // otherwise it was pruned just now
			failure = err
		}
	}
	return records, failure
}

// scanOwnFolder is the scan of one folder to which this cloud has just written.
func (s *Service) scanOwnFolder(ctx context.Context, t *target.Target, k backups.Key) error {
	return (&targetScan{Service: s, target: t, expires: true}).folder(ctx, k)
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

package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/cluster"
	"github.com/kilonova-cloud/kilonova/nomadlike/duty"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/rpc"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/server/backup"
	"github.com/kilonova-cloud/kilonova/server/problem"
)

// Backups have real operations, records and retention. Their target is modelled: it takes the content of a guest
// at once.

// backupPolicy keeps as little as a policy can, so that every backup of blank disks threatens the last good one.
var backupPolicy = backups.Policy{ID: "nightly", ProjectID: project, Name: "nightly", Cron: "0 2 * * *",
	TimeZone: "UTC", Keep: backups.Keep{Last: 1}}

// savedContents has the content of each backup.
type savedContents struct{ byID sync.Map }

func (s *savedContents) of(id structs.InstanceBackupID) content {
	found, _ := s.byID.Load(id)
	data, _ := found.(content)
	return data
}

func (w *world) createBackupPolicy() {
	create(w, "backup policy", backups.PolicySet, &backups.PolicyRequest{Policy: backupPolicy},
		func(r state.Reader) bool { return backups.GetPolicy(r, backupPolicy.ID) != nil })
}

// serveBackups makes a server the target of backups.
func (w *world) serveBackups(a *agent) {
	save := func(ctx context.Context, req *backups.Request) (*backups.Plan, error) {
		r, err := a.server.Read(ctx)
		if err != nil {
			return nil, err
		}
		old := backups.Get(r, structs.InstanceBackupID(req.OperationID))
		if old == nil || old.Status != backups.Creating {
			return &backups.Plan{}, nil
		}
		w.guests.update(structs.InstanceID(old.SourceID), func(c *copies) {
			w.saved.byID.Store(old.ID, c.content[req.HostID])
		})
		b := *old
		b.Content = &backups.Content{}
		_, err = backups.Scan.Propose(ctx, a.server, &backups.ScanRequest{Key: b.Key, Found: []backups.Backup{b}})
		return &backups.Plan{}, err // without disks, a plan tells the host that the backup is complete
	}
	rpc.Handle(a.rpc, backups.MethodPlan, rpc.AnyAgent, save)
	cluster.AllowHost(a.server, backups.MethodPlan, func(r *backups.Request) structs.HostID { return r.HostID })
}

// expireBackups is the duty that applies the real rule of retention.
func expireBackups(ctx context.Context, l cluster.Lead) {
	duty.Loop{Every: 2 * time.Second}.Run(ctx, func(*duty.Round) error {
		if backups.AwaitsTakeOver(l.Stale()) { // this stands for the operator after a restore
			_, err := commands.TakeOver.Propose(ctx, l, &commands.TakeOverRequest{})
			return err
		}
		now, trusted := l.WallClock().Trusted()
		for ins := range instances.Instances(l.Stale(), project) {
			for _, b := range backup.Expired(l.Stale(), folderOf(ins), now) {
				if trusted { // the next round repeats a deletion that fails
					_, _ = commands.BackupDelete.Propose(ctx, l, &commands.BackupDeleteRequest{ID: b.ID})
				}
			}
		}
		return nil
	})
}

func folderOf(ins *instances.Instance) backups.Key {
	return backups.Key{Target: "target", SourceID: string(ins.ID)}
}

// tendData is the owner of the data. It mostly runs the backup policy, and seldom decides about what the cluster
// has kept.
func (u *user) tendData() {
	r, err := pick(u.w.servers...).read()
	if err != nil {
		return
	}
	s, all := pick(u.w.servers...), slices.Collect(instances.Instances(r, project))
	kept, losses := slices.Collect(instances.KeptOrphans(r)), slices.Collect(instances.DiskLosses(r))
	switch n := rand.N(20); {
	case n == 0 && len(kept) > 0:
		o := pick(kept...)
		_ = propose(u, s, fmt.Sprintf("delete the disks of %s on %s", o.Guest.InstanceID, o.HostID),
			commands.KeptRemove, func(structs.Time) *commands.KeptRemoveRequest {
				return &commands.KeptRemoveRequest{ID: o.Kept.ID}
			})
	case n == 1 && len(losses) > 0:
		l := pick(losses...)
		_ = propose(u, s, "acknowledge the loss of "+string(l.InstanceID), commands.LossAcknowledge,
			func(structs.Time) *commands.LossAcknowledgeRequest {
				return &commands.LossAcknowledgeRequest{InstanceID: l.InstanceID, Index: l.Index}
			})
	case len(all) > 0:
		u.backUp(s, pick(all...))
	}
}

func (u *user) backUp(s *server, ins *instances.Instance) {
	op := u.w.newOperation(ins, instances.OpSaveBackup)
	_ = propose(u, s, fmt.Sprintf("back up %s (%s)", ins.ID, op.ID), commands.BackupBegin,
		func(now structs.Time) *commands.BackupRequest {
			return &commands.BackupRequest{Operation: op, Backup: backups.Backup{ID: structs.InstanceBackupID(op.ID),
				Key: folderOf(ins), ProjectID: project, PolicyID: backupPolicy.ID, CreatedAt: now}}
		})
}

// lossesAreProblems returns an error unless `status` shows each project the losses that the state has recorded.
func (w *world) lossesAreProblems(r state.Reader) error {
	for l := range instances.DiskLosses(r) {
		shown, err := request(pick(w.servers...), func(a *agent) (bool, error) {
			list, err := problem.New(a.server, problem.Options{}).List(a.ctx, problem.Query{Project: l.ProjectID})
			if err != nil {
				return false, err
			}
			return slices.ContainsFunc(list.Problems, func(p api.CloudProblem) bool {
				return p.Kind == "disks-lost" && (p.Subject == string(l.InstanceID) || p.Subject == l.Name)
			}), nil
		})
		if !shown {
			return fmt.Errorf("status does not show the loss of %s: %w", l.InstanceID, err)
		}
	}
	return nil
}

// Package backup makes, keeps and restores the backups of instances, volumes and the cloud. Hosts read and write
// the disks in operations and in the jobs of volumes, and exchange plain chunks with a server that has the target
// (transfer.go). The leader begins the runs of policies (schedule.go). Each server compares its targets with the
// records (scan.go), and executes the tasks that save the cloud (cloud.go), and that prune and verify (upkeep.go).
package backup

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// The rules for backups. A restore to a new instance also needs the rules of its creation.
var (
	RuleShow    = policy.DefineForTarget("kilonova:backups:show", policy.ReaderOrAdmin)
	RuleCreate  = policy.DefineForTarget("kilonova:backups:create", policy.MemberOrAdmin)
	RuleDelete  = policy.DefineForTarget("kilonova:backups:delete", policy.MemberOrAdmin)
	RuleVerify  = policy.DefineForTarget("kilonova:backups:verify", policy.MemberOrAdmin)
	RuleRestore = policy.DefineForTarget("kilonova:backups:restore", policy.MemberOrAdmin)
)

// Options configure the service.
type Options struct {
	Targets *Targets
	Cloud   Cloud
	Hosts   Hosts
	// Rate limits the bytes that a backup sends in a second; 0 is no limit.
	Rate int64
	// Quota is the size in bytes from which a project gets no further backup; nil is no limit.
	Quota  *int64
	Logger hclog.Logger // may be nil
}

// Service is safe for concurrent use.
type Service struct {
	Options
	core nomadlike.Core
	// scanNow begins a round of RunScans.
	scanNow chan struct{}
	// refused says for the name of a target whether it has refused the last claim.
	refused sync.Map
}

// New returns the service.
func New(core nomadlike.Core, o Options) *Service {
	o.Targets = cmp.Or(o.Targets, &Targets{})
	if o.Logger == nil {
		o.Logger = hclog.NewNullLogger()
	}
	return &Service{Options: o, core: core, scanNow: make(chan struct{}, 1)}
}

// Now returns the time of the server's clock, which may be wrong.
func (s *Service) Now() time.Time { return s.core.WallClock().Now() }

func (s *Service) now() structs.Time { return structs.TimeOf(s.Now()) }

func invalid(format string, args ...any) error {
	return structs.Errorf(structs.KindInvalid, format, args...)
}

func conflict(format string, args ...any) error {
	return structs.Errorf(structs.KindConflict, format, args...)
}

// Find returns a backup that the caller may see and to which the rule entitles it.
func Find(rd state.Reader, caller policy.Caller, rule *policy.Rule,
	id structs.InstanceBackupID) (*backups.Backup, error) {
	b := backups.Get(rd, id)
	if b == nil || !caller.Can(policy.SeeProject, policy.Target{ProjectID: b.ProjectID}) {
		return nil, backups.NotFound(id)
	}
	if b.Kind == backups.KindCloud && !caller.IsAdmin() { // a token without a project has the same empty id
		return nil, backups.NotFound(id)
	}
	return b, caller.Authorize(rule, policy.Target{ProjectID: b.ProjectID})
}

func (s *Service) find(ctx context.Context, caller policy.Caller, rule *policy.Rule,
	id structs.InstanceBackupID) (state.Reader, *backups.Backup, error) {
	rd, err := s.core.Read(ctx)
	if err != nil {
		return nil, nil, err
	}
	b, err := Find(rd, caller, rule, id)
	return rd, b, err
}

// findInstance is Find for an instance.
func findInstance(rd state.Reader, caller policy.Caller, rule *policy.Rule,
	id structs.InstanceID) (*instances.Instance, error) {
	ins := instances.GetInstance(rd, id)
	if ins == nil || ins.Deleted() || !caller.Can(policy.SeeProject, policy.Target{ProjectID: ins.ProjectID}) {
		return nil, instances.NotFound(id)
	}
	return ins, caller.Authorize(rule, policy.Target{ProjectID: ins.ProjectID, UserID: ins.UserID})
}

func newOperation(caller policy.Caller, id structs.InstanceID, kind instances.OperationKind) instances.Operation {
	return instances.Operation{ID: structs.OperationID(nomadlike.NewUUID()), InstanceID: id, Kind: kind,
		ProjectID: caller.ProjectID, UserID: caller.UserID, RequestID: caller.RequestID}
}

// Create begins a backup of an instance, and returns its id. targetName "" is the default target.
func (s *Service) Create(ctx context.Context, caller policy.Caller, id structs.InstanceID,
	targetName string) (structs.InstanceBackupID, error) {
	rd, err := s.core.Read(ctx)
	if err != nil {
		return "", err
	}
	ins, err := findInstance(rd, caller, RuleCreate, id)
	if err != nil {
		return "", err
	}
	to, err := s.Targets.writable(ctx, targetName)
	if err != nil {
		return "", err
	}
	req := s.newRun(instanceSource(ins), to.Name, newOperation(caller, id, instances.OpSaveBackup))
	return req.Backup.ID, s.begin(ctx, s.core, rd, req)
}

// newRun returns the request for a backup, which gets the id of op.
func (s *Service) newRun(of Source, targetName string, op instances.Operation) *commands.BackupRequest {
	req := &commands.BackupRequest{Backup: backups.Backup{ID: structs.InstanceBackupID(op.ID),
		Key: backups.Key{Target: targetName, Kind: of.Kind, SourceID: of.ID}, ProjectID: of.ProjectID,
		SourceName: of.Name, CreatedAt: s.now()}}
	if of.Kind == backups.KindInstance {
		req.Operation = op
	}
	if of.Kind != backups.KindCloud {
		req.Quota = s.Quota
	}
	return req
}

func (s *Service) begin(ctx context.Context, p fsm.Proposer, rd state.Reader, req *commands.BackupRequest) error {
	k := req.Backup.Key
	if k.Kind == backups.KindCloud {
		if to, err := s.Targets.writable(ctx, k.Target); err == nil { // otherwise the task records the failure
			req.ServerID = to.ServerID
		}
	}
	if err := checkSize(rd, &req.Backup); err != nil {
		return err
	}
	_, err := commands.BackupBegin.Propose(ctx, p, req)
	return err
}

// Delete begins to delete a backup. With forget an administrator removes only the record, for a target that is
// gone.
func (s *Service) Delete(ctx context.Context, caller policy.Caller, id structs.InstanceBackupID, forget bool) error {
	rd, b, err := s.find(ctx, caller, RuleDelete, id)
	if err != nil {
		return err
	}
	p := backups.GetPolicy(rd, b.PolicyID)
	switch {
	case caller.IsAdmin():
	case forget:
		return structs.Errorf(structs.KindForbidden, "only an administrator may remove the record of a backup alone")
	case b.AllProjects || (p != nil && p.AllProjects):
		return structs.Errorf(structs.KindForbidden, "only an administrator may delete a backup of a policy for "+
			"all projects")
	}
	_, err = commands.BackupDelete.Propose(ctx, s.core, &commands.BackupDeleteRequest{ID: id, Forget: forget})
	return err
}

// Verify begins to read a backup, and the others in its folder.
func (s *Service) Verify(ctx context.Context, caller policy.Caller, id structs.InstanceBackupID) error {
	rd, b, err := s.find(ctx, caller, RuleVerify, id)
	if err != nil {
		return err
	}
	if err := backups.CheckRestorable(rd, id); err != nil {
		return err
	}
	_, err = backups.Upkeep.Propose(ctx, s.core, &backups.UpkeepRequest{Key: b.Key, Verify: true})
	return err
}

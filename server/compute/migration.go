package compute

import (
	"context"
	"strconv"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// GetMigration returns an instance's migration by its number in the API, or nil.
func GetMigration(rd state.Reader, id structs.InstanceID, num string) *instances.Migration {
	for m := range instances.MigrationsOfInstance(rd, id) {
		if strconv.FormatInt(m.Num, 10) == num {
			return m
		}
	}
	return nil
}

// AbortLiveMigration ends a live migration that is in one of the statuses. The guest stays on its
// host, unless it has moved by then. An unknown migration is KindNotFound.
func (s *Service) AbortLiveMigration(ctx context.Context, caller policy.Caller, id structs.InstanceID, num string,
	statuses ...instances.MigrationStatus) error {
	rd, ins, err := s.Instance(ctx, caller, RuleAbortMigration, id)
	if err != nil {
		return err
	}
	return s.signal(ctx, caller, rd, ins, num, instances.MigrationSignalRequest{Signal: instances.SignalAbort,
		Statuses: statuses, Action: newOperation(caller, ins, instances.OpLiveAbort)})
}

// ForceLiveMigration makes a running live migration complete, by pausing the guest if necessary. An
// unknown migration is KindInvalid.
func (s *Service) ForceLiveMigration(ctx context.Context, caller policy.Caller, id structs.InstanceID,
	num string) error {
	rd, ins, err := s.Instance(ctx, caller, RuleForceMigration, id)
	if err != nil {
		return err
	}
	err = s.signal(ctx, caller, rd, ins, num, instances.MigrationSignalRequest{Signal: instances.SignalForceComplete,
		Statuses: []instances.MigrationStatus{instances.MigrationRunning},
		Action:   newOperation(caller, ins, instances.OpLiveForce)})
	if structs.IsKind(err, structs.KindNotFound) && GetMigration(rd, ins.ID, num) == nil {
		return structs.Errorf(structs.KindInvalid, "%s", err)
	}
	return err
}

func (s *Service) signal(ctx context.Context, caller policy.Caller, rd state.Reader, ins *instances.Instance,
	num string, req instances.MigrationSignalRequest) error {
	req.InstanceID, req.Admin, req.Now = ins.ID, caller.IsAdmin(), s.Time()
	m := GetMigration(rd, ins.ID, num)
	if m != nil {
		req.MigrationID = m.ID
	}
	// Without a migration the state machine still checks the instance's lock and state first.
	_, err := commands.MigrationSignal.Propose(ctx, s.core, &req)
	if structs.IsKind(err, structs.KindNotFound) && m == nil {
		return notFound("Migration %s not found for instance %s", num, ins.ID)
	}
	return err
}

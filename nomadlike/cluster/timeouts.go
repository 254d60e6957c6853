package cluster

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

// timeoutPeriod is how often the leader looks for resizes and rescues that have lasted too long.
const timeoutPeriod = 10 * time.Second

// confirmResizes confirms the resizes and cold migrations that have waited for longer than window.
func (s *Server) confirmResizes(ctx context.Context, window time.Duration) error {
	return s.endState(ctx, instances.VMResized, window, instances.OpConfirmResize,
		"The resize was neither confirmed nor reverted within %s.", func(ins *instances.Instance) structs.Time {
			if m := instances.GetMigration(s.store.Snapshot(), ins.MigrationID); m != nil {
				return m.UpdatedAt
			}
			return ins.UpdatedAt
		})
}

// endRescues unrescues the instances that have been in rescue for longer than timeout.
func (s *Server) endRescues(ctx context.Context, timeout time.Duration) error {
	return s.endState(ctx, instances.VMRescued, timeout, instances.OpUnrescue,
		"The rescue has lasted for longer than %s.", (*instances.Instance).RescuedSince)
}

// endState begins an operation on each instance that has been in a state for longer than limit, unless
// that is 0. Locks do not prevent it. reason has a %s for the limit.
func (s *Server) endState(ctx context.Context, vm instances.VMState, limit time.Duration,
	kind instances.OperationKind, reason string, since func(*instances.Instance) structs.Time) error {
	at, ok := s.trustedTime()
	if limit == 0 || !ok {
		return nil
	}
	var errs []error
	r, old := s.store.Snapshot(), at.Add(-limit)
	for ins := range instances.InstancesInState(r, vm, "", structs.MaxTime) {
		h := instances.GetHost(r, ins.HostID)
		if ins.OperationID != "" || h == nil || h.Status != instances.HostUp || since(ins) > old {
			continue
		}
		_, err := commands.OperationCreate.Propose(ctx, asLeader{s}, &instances.OperationCreateRequest{
			Admin: true, Now: now(), IfIndex: ins.ModifyIndex, Operation: instances.Operation{
				ID: structs.OperationID(nomadlike.NewUUID()), InstanceID: ins.ID, ProjectID: ins.ProjectID,
				RequestID: "req-" + nomadlike.NewUUID(), Kind: kind,
				Args: instances.OperationArgs{Reason: fmt.Sprintf(reason, limit)}}})
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// expireVerdicts ends the verdicts on hosts that were not renewed. It needs no verifier, so that they
// also end under a leader without one.
func (s *Server) expireVerdicts(ctx context.Context) error {
	req := &instances.AttestationExpireRequest{Now: now()}
	for h := range instances.Hosts(s.store.Snapshot()) {
		if h.Attestation.Expired(req.Now) {
			_, err := commands.AttestationExpire.Propose(ctx, asLeader{s}, req)
			return err
		}
	}
	return nil
}

package backup

import (
	"context"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// Hosts reaches the hosts that have disks open for an export or import.
type Hosts interface {
	DiskSession(ctx context.Context, req *backups.SessionRequest) (*backups.SessionReply, error)
}

// askHost passes a request to the host of an operation, which may be nil. The caller is authorized.
func (s *Service) askHost(ctx context.Context, caller policy.Caller, op *instances.Operation,
	req backups.SessionRequest) (*backups.SessionReply, error) {
	if op == nil || op.Status != instances.OpRunning {
		return nil, backups.ErrSessionEnded
	}
	req.HostID, req.OperationID = op.HostID, op.ID
	reply, err := s.Hosts.DiskSession(ctx, &req)
	switch {
	case err == nil || ctx.Err() != nil:
		return reply, err
	case structs.IsKind(err, structs.KindConflict):
		return nil, backups.ErrSessionEnded
	case structs.IsKind(err, structs.KindInvalid):
		return nil, err
	case caller.IsAdmin():
		return nil, structs.Errorf(structs.KindUnavailable, "the host cannot %s: %v", req.Verb, err)
	}
	// The error may name hosts and files.
	s.Logger.Warn("request for open disks failed", "operation_id", op.ID, "verb", req.Verb, "error", err)
	return nil, structs.Errorf(structs.KindUnavailable, "the host cannot %s; an administrator sees why", req.Verb)
}

// showSession returns the session of a running operation. A host that does not answer has none: the operation
// fails if the host stays away.
func (s *Service) showSession(ctx context.Context, caller policy.Caller, op *instances.Operation,
	session string) *backups.SessionReply {
	reply, err := s.askHost(ctx, caller, op, backups.SessionRequest{Verb: backups.VerbShow, Session: session})
	if err != nil {
		return &backups.SessionReply{}
	}
	return reply
}

// causeOf returns why an export or import has ended, or "" if it has succeeded.
func causeOf(caller policy.Caller, op *instances.Operation) string {
	if op.Status == instances.OpSucceeded || caller.IsAdmin() {
		return op.Error
	}
	return commands.TransferCause(op)
}

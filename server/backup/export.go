package backup

import (
	"context"
	"encoding/json"
	"slices"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/server/backup/target"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// The rules for exports. Each request of an export is checked against them.
var (
	RuleExport = policy.DefineForTarget("kilonova:exports:create", policy.MemberOrAdmin)
	// ruleDecrypt applies in addition if a disk is encrypted, because an export has what the guest reads.
	ruleDecrypt = policy.DefineForTarget("kilonova:exports:decrypt", policy.Admin)
)

// findExportable returns an instance whose disks the caller may read.
func findExportable(rd state.Reader, caller policy.Caller, id structs.InstanceID) (*instances.Instance, error) {
	ins, err := findInstance(rd, caller, RuleExport, id)
	if err != nil {
		return nil, err
	}
	if slices.ContainsFunc(disksOf(rd, ins), func(d target.Disk) bool { return d.Encrypted }) {
		return ins, caller.Authorize(ruleDecrypt, policy.Target{ProjectID: ins.ProjectID, UserID: ins.UserID})
	}
	return ins, nil
}

// exportOf returns the operation that would export an instance.
func (s *Service) exportOf(ctx context.Context, caller policy.Caller,
	id structs.InstanceID) (rd state.Reader, ins *instances.Instance, op instances.Operation, err error) {
	rd, err = s.core.Read(ctx)
	if err != nil {
		return nil, nil, op, err
	}
	ins, err = findExportable(rd, caller, id)
	if err != nil {
		return nil, nil, op, err
	}
	op = newOperation(caller, id, instances.OpExportDisks)
	op.Args.Disks = namesOf(disksOf(rd, ins))
	if n := len(op.Args.Disks); n > backups.MaxDisks {
		err = conflict("instance %s has %d disks (want at most %d for an export)", id, n, backups.MaxDisks)
	}
	return rd, ins, op, err
}

// PlanExport returns the disks that an export would have, or why the caller cannot have one.
func (s *Service) PlanExport(ctx context.Context, caller policy.Caller, id structs.InstanceID) (*api.Export, error) {
	rd, ins, op, err := s.exportOf(ctx, caller, id)
	if err != nil {
		return nil, err
	}
	if err := commands.CheckExport(rd, ins, &op); err != nil {
		return nil, err
	}
	manifest, err := json.Marshal(target.Manifest{Disks: disksOf(rd, ins)})
	return &api.Export{InstanceID: string(id), Status: "planned", Manifest: manifest}, err
}

// BeginExport makes the host of an instance open its disks for the caller.
func (s *Service) BeginExport(ctx context.Context, caller policy.Caller, id structs.InstanceID) (*api.Export, error) {
	_, ins, op, err := s.exportOf(ctx, caller, id)
	if err != nil {
		return nil, err
	}
	// With IfIndex no disk joins those that were authorized.
	begun, err := commands.OperationCreate.Propose(ctx, s.core, &instances.OperationCreateRequest{Operation: op,
		Admin: caller.IsAdmin(), IfIndex: ins.ModifyIndex, Now: s.now()})
	if err == nil && begun == "" {
		return nil, conflict("instance %s has changed meanwhile: try again", id)
	}
	return &api.Export{ID: string(begun), InstanceID: string(id), Status: "opening"}, err
}

// findExport returns the operation of an export that the caller could have begun.
func (s *Service) findExport(ctx context.Context, caller policy.Caller,
	id structs.OperationID) (state.Reader, *instances.Operation, error) {
	rd, err := s.core.Read(ctx)
	if err != nil {
		return nil, nil, err
	}
	op := instances.GetOperation(rd, id)
	missing := structs.Errorf(structs.KindNotFound, "there is no export %.80q", id)
	if op == nil || op.Kind != instances.OpExportDisks {
		return nil, nil, missing
	}
	_, err = findExportable(rd, caller, op.InstanceID)
	if structs.IsKind(err, structs.KindNotFound) { // that error has the id of the instance
		return nil, nil, missing
	}
	return rd, op, err
}

// Export returns an export. session, if it is the export's, keeps the disks open.
func (s *Service) Export(ctx context.Context, caller policy.Caller, id structs.OperationID,
	session string) (*api.Export, error) {
	rd, op, err := s.findExport(ctx, caller, id)
	if err != nil {
		return nil, err
	}
	view := &api.Export{ID: string(id), InstanceID: string(op.InstanceID), Status: "opening"}
	switch {
	case op.Status == instances.OpSucceeded:
		view.Status = "finished"
		return view, nil
	case op.Status != instances.OpRunning:
		view.Status, view.Error = "failed", causeOf(caller, op)
		return view, nil
	}
	reply := s.showSession(ctx, caller, op, session)
	if reply.Session == "" {
		return view, nil
	}
	m, err := manifestOf(rd, &backups.Backup{ID: structs.InstanceBackupID(id), CreatedAt: reply.OpenedAt,
		Key: backups.Key{SourceID: string(op.InstanceID)}}, &reply.Result)
	if err != nil {
		return nil, err
	}
	m.Instance.UserData = nil // the Compute API shows it only to administrators
	m.TPMState, m.TPMKey = nil, nil
	view.Status, view.Session = "open", reply.Session
	view.Manifest, err = json.Marshal(m)
	return view, err
}

// ServeExport lists or reads the chunks of an export, or closes it.
func (s *Service) ServeExport(ctx context.Context, caller policy.Caller, id structs.OperationID,
	req backups.SessionRequest) (*backups.SessionReply, error) {
	_, op, err := s.findExport(ctx, caller, id)
	if err != nil {
		return nil, err
	}
	return s.askHost(ctx, caller, op, req)
}

package backup

import (
	"context"
	"errors"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/rpc"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/backup/target"
)

// HostMethods are the methods that hosts call. The caller of Register must allow them to the host that a
// backups.Request names.
var HostMethods = []string{backups.MethodPlan, backups.MethodHas, backups.MethodPut, backups.MethodGet,
	backups.MethodCheck, backups.MethodCommit}

// Register adds the methods that hosts and other servers call.
func (s *Service) Register(r *rpc.Server) {
	rpc.Handle(r, methodWritable, rpc.ServerOnly, s.Targets.ownWritable)
	rpc.Handle(r, methodDescribe, rpc.ServerOnly, s.Targets.ownDescribe)
	rpc.Handle(r, backups.MethodPlan, rpc.AnyAgent, s.Plan)
	for _, method := range []string{backups.MethodHas, backups.MethodPut, backups.MethodGet, backups.MethodCheck} {
		rpc.Handle(r, method, rpc.AnyAgent, func(ctx context.Context, req *backups.Request) (*backups.Reply, error) {
			return s.Chunk(ctx, method, req)
		})
	}
	rpc.HandleStream(r, backups.MethodCommit, rpc.AnyAgent, s.receiveResult)
}

// transfer is a backup or restore, as seen by one call of its host.
type transfer struct {
	rd     state.Reader
	op     *instances.Operation
	backup *backups.Backup
	target *target.Target
	folder *target.Folder
}

func (t *transfer) saves() bool { return t.op.Kind == instances.OpSaveBackup }

// transferOf returns the operation that a request names, if its host executes it. So a host reaches only the
// folder of that operation, and only while it runs.
func (s *Service) transferOf(ctx context.Context, req *backups.Request) (*transfer, error) {
	rd, err := s.core.Read(ctx)
	if err != nil {
		return nil, err
	}
	t := &transfer{rd: rd, op: instances.GetOperation(rd, req.OperationID)}
	switch {
	case t.op == nil || t.op.Status != instances.OpRunning || t.op.HostID != req.HostID:
	case t.saves():
		t.backup = backups.Get(rd, structs.InstanceBackupID(t.op.ID))
	case t.op.Kind == instances.OpRestoreBackup:
		t.backup = backups.Get(rd, t.op.Args.Restore.BackupID)
	}
	if t.backup == nil {
		return nil, conflict("the host executes no backup or restore with the id %.80q", req.OperationID)
	}
	t.target, err = s.Targets.own(t.backup.Target)
	if err != nil {
		return nil, err
	}
	t.folder = t.target.Folder(string(t.backup.InstanceID))
	return t, nil
}

// Plan serves backups.MethodPlan.
func (s *Service) Plan(ctx context.Context, req *backups.Request) (*backups.Plan, error) {
	t, err := s.transferOf(ctx, req)
	switch {
	case err != nil:
		return nil, err
	case !t.saves():
		return s.planRestore(ctx, t)
	case t.backup.Status != backups.Creating:
		return &backups.Plan{}, nil
	case backups.Pruning(t.rd, t.backup.Key):
		return &backups.Plan{Wait: true}, nil
	}
	plan := &backups.Plan{Rate: s.Rate}
	for _, d := range disksOf(t.rd, instances.GetInstance(t.rd, t.op.InstanceID)) {
		plan.Disks = append(plan.Disks, backups.Disk{Name: d.Name, Size: d.Size})
	}
	return plan, s.claim(ctx, t.target)
}

func (s *Service) planRestore(ctx context.Context, t *transfer) (*backups.Plan, error) {
	m, err := t.folder.Manifest(ctx, string(t.backup.ID))
	if err != nil {
		return nil, s.noteDamage(ctx, t, err)
	}
	names := t.op.Args.Restore.Disks
	if len(names) != len(m.Disks) {
		return nil, conflict("the manifest of backup %s has %d disks (want %d)", m.ID, len(m.Disks), len(names))
	}
	plan := &backups.Plan{Machine: backups.Machine{UEFIVariables: m.UEFIVariables, TPMState: m.TPMState}}
	for i, d := range m.Disks {
		disk := backups.Disk{Name: names[i], Size: d.Size}
		for _, c := range d.Chunks {
			disk.Chunks = disk.Chunks.Add(c.Index, c.Sum)
		}
		if disk.Name != "" {
			plan.Disks = append(plan.Disks, disk)
		}
	}
	return plan, nil
}

// Chunk serves the methods that return a backups.Reply.
func (s *Service) Chunk(ctx context.Context, method string, req *backups.Request) (*backups.Reply, error) {
	t, err := s.transferOf(ctx, req)
	if err != nil {
		return nil, err
	}
	if t.saves() != (method == backups.MethodHas || method == backups.MethodPut) {
		return nil, conflict("operation %s does not use %s", t.op.ID, method)
	}
	reply := &backups.Reply{}
	if method == backups.MethodPut {
		_, err = t.folder.Put(ctx, req.Data)
		return reply, err
	}
	if len(req.Sum) != len(target.Sum{}) {
		return nil, invalid("the sum has %d bytes (want %d)", len(req.Sum), len(target.Sum{}))
	}
	if method == backups.MethodHas {
		reply.Has, err = t.folder.Has(ctx, target.Sum(req.Sum))
		return reply, err
	}
	data, err := t.folder.Get(ctx, target.Sum(req.Sum))
	if method == backups.MethodGet {
		reply.Data = data
	}
	return reply, s.noteDamage(ctx, t, err)
}

// noteDamage returns the error of a read for a restore. If the backup is damaged, it also asks for a
// verification, which finds the others that are.
func (s *Service) noteDamage(ctx context.Context, t *transfer, err error) error {
	if !errors.Is(err, target.ErrDamaged) {
		return err
	}
	s.Logger.Error("backup is damaged", "backup_id", t.backup.ID, "error", err)
	s.askVerification(ctx, t.backup.Key)
	return invalid(backups.DamagedText)
}

// askVerification ignores a failure, which leaves the folder to its weekly verification.
func (s *Service) askVerification(ctx context.Context, k backups.Key) {
	_, _ = backups.Upkeep.Propose(ctx, s.core, &backups.UpkeepRequest{Key: k, Verify: true})
}

// maxResult is the size of a reply to a host, which a restore needs to send the same data back.
const maxResult = 60 << 20

func (s *Service) receiveResult(ctx context.Context, stream rpc.Stream) error {
	var first backups.Request
	if err := stream.Recv(&first); err != nil {
		return err
	}
	if _, err := s.transferOf(ctx, &first); err != nil {
		return err
	}
	var encoded []byte
	for part := first; len(part.Data) > 0; {
		encoded = append(encoded, part.Data...)
		if len(encoded) > maxResult {
			return invalid("the chunk lists and the firmware's state have over %d MiB", maxResult>>20)
		}
		part = backups.Request{}
		if err := stream.Recv(&part); err != nil {
			return err
		}
	}
	var result backups.Result
	if err := structs.Decode(encoded, &result); err != nil {
		return invalid("cannot decode the result of the backup: %v", err)
	}
	if err := s.Commit(ctx, &first, &result); err != nil {
		return err
	}
	return stream.Send(&structs.Ack{})
}

// Commit writes the manifest of a backup, and makes it available.
func (s *Service) Commit(ctx context.Context, req *backups.Request, result *backups.Result) error {
	t, err := s.transferOf(ctx, req)
	switch {
	case err != nil:
		return err
	case !t.saves():
		return conflict("operation %s makes no backup", t.op.ID)
	case t.backup.Status != backups.Creating: // a repetition
		return nil
	}
	m, err := manifestOf(t.rd, t.backup, result)
	if err != nil {
		return err
	}
	if err := s.claim(ctx, t.target); err != nil { // a restored cloud may have taken over since the plan
		return err
	}
	stored, err := t.folder.Commit(ctx, m)
	if errors.Is(err, target.ErrDamaged) { // a verification has removed a chunk; the next attempt sends it
		return structs.Errorf(structs.KindUnavailable, "%v", err)
	}
	if err != nil {
		return err
	}
	_, err = backups.Scan.Propose(ctx, s.core, &backups.ScanRequest{Key: t.backup.Key, ServerID: s.ServerID,
		Found: []backups.Backup{recordOf(m)}, Stored: &stored, Now: s.now()})
	if err != nil {
		return err
	}
	if backups.HasStatus(t.rd, t.backup.Key, backups.Damaged) { // this run may have sent what they lack
		s.askVerification(ctx, t.backup.Key)
	}
	if err := s.scanFolder(ctx, t.target, t.backup.InstanceID); err != nil { // the next scan reports it, too
		s.Logger.Warn("old backups not expired", "instance_id", t.backup.InstanceID, "error", err)
	}
	return nil
}

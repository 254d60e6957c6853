package backup

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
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
	rpc.Handle(r, methodScan, rpc.ServerOnly, s.ownScan)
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
	backup *backups.Backup
	saves  bool
	// receivers names the disk that gets each disk of the backup in a restore. The others are skipped.
	receivers map[int]string
	target    *target.Target
	folder    *target.Folder
}

// ofOperation sets what the transfer is, if the host executes an operation that is one.
func (t *transfer) ofOperation(req *backups.Request) {
	op := instances.GetOperation(t.rd, req.OperationID)
	switch {
	case op == nil || op.Status != instances.OpRunning || op.HostID != req.HostID:
	case op.Kind == instances.OpSaveBackup:
		t.backup, t.saves = backups.Get(t.rd, structs.InstanceBackupID(op.ID)), true
	case op.Kind == instances.OpRestoreBackup:
		t.backup = backups.Get(t.rd, op.Args.Restore.BackupID)
		t.receivers = maps.Collect(slices.All(op.Args.Restore.Disks))
	}
}

// ofJob is ofOperation for the job of a volume.
func (t *transfer) ofJob(req *backups.Request) {
	v := volumes.GetVolume(t.rd, req.VolumeID)
	if v == nil || v.Engine != req.HostID || len(v.Jobs) == 0 {
		return
	}
	j := v.Jobs[0]
	if j.Number != req.Job || j.Saved == nil {
		return
	}
	t.backup, t.saves = backups.Get(t.rd, j.Saved.BackupID), j.Kind == volumes.JobSave
	t.receivers = map[int]string{j.Saved.Index: string(v.ID)}
}

// transferOf returns the work that a request names, if its host executes it. So a host reaches only the
// folder of that work, and only while it runs.
func (s *Service) transferOf(ctx context.Context, req *backups.Request) (*transfer, error) {
	rd, err := s.core.Read(ctx)
	if err != nil {
		return nil, err
	}
	t := &transfer{rd: rd}
	if req.VolumeID != "" {
		t.ofJob(req)
	} else {
		t.ofOperation(req)
	}
	if t.backup == nil {
		return nil, conflict("the host executes no backup or restore with that id")
	}
	t.target, err = s.Targets.own(t.backup.Target)
	if err != nil {
		return nil, err
	}
	t.folder = folderIn(t.target, t.backup.Key)
	return t, nil
}

// Plan serves backups.MethodPlan.
func (s *Service) Plan(ctx context.Context, req *backups.Request) (*backups.Plan, error) {
	t, err := s.transferOf(ctx, req)
	switch {
	case err != nil:
		return nil, err
	case !t.saves:
		return s.planRestore(ctx, t, req.VolumeID == "")
	case t.backup.Status != backups.Creating:
		return &backups.Plan{}, nil
	case backups.Pruning(t.rd, t.backup.Key):
		return &backups.Plan{Wait: true}, nil
	}
	plan := &backups.Plan{Rate: s.Rate}
	disks, _ := disksIn(t.rd, t.backup)
	for _, d := range disks {
		plan.Disks = append(plan.Disks, backups.Disk{Name: d.Name, Size: d.Size})
	}
	return plan, s.claim(ctx, t.target)
}

func (s *Service) planRestore(ctx context.Context, t *transfer, withFirmware bool) (*backups.Plan, error) {
	m, err := t.folder.Manifest(ctx, string(t.backup.ID))
	if err != nil {
		return nil, s.noteDamage(ctx, t, err)
	}
	for index := range t.receivers {
		if index >= len(m.Disks) {
			return nil, conflict("the manifest of backup %s lacks disk %d", m.ID, index)
		}
	}
	plan := &backups.Plan{}
	if withFirmware {
		plan.UEFIVariables, plan.TPMState = m.UEFIVariables, m.TPMState
	}
	for i, d := range m.Disks {
		disk := backups.Disk{Name: t.receivers[i], Size: d.Size}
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
	if t.saves != (method == backups.MethodHas || method == backups.MethodPut) {
		return nil, conflict("the work of the host does not use %s", method)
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
	case !t.saves:
		return conflict("the work of the host makes no backup")
	case t.backup.Status != backups.Creating: // a repetition
		return nil
	}
	m, err := manifestOf(t.rd, t.backup, result)
	if err != nil {
		return err
	}
	return s.commit(ctx, t.target, t.backup.Key, m)
}

// expireTimeout limits how long the end of a run waits for the checks that precede an expiry.
const expireTimeout = 30 * time.Second

// commit writes a manifest, records it, and expires the backups that it replaces.
func (s *Service) commit(ctx context.Context, t *target.Target, k backups.Key, m *target.Manifest) error {
	if err := s.claim(ctx, t); err != nil { // a restored cloud may have taken over since the run began
		return err
	}
	stored, err := folderIn(t, k).Commit(ctx, m)
	if errors.Is(err, target.ErrDamaged) { // a chunk was removed or cut short; the next attempt sends it
		return structs.Errorf(structs.KindUnavailable, "%v", err)
	}
	if err != nil {
		return err
	}
	_, err = backups.Scan.Propose(ctx, s.core, &backups.ScanRequest{Key: k, ServerID: s.Targets.ServerID,
		Found: []backups.Backup{recordOf(m)}, Stored: &stored, Now: s.now()})
	if err != nil {
		return err
	}
	if backups.HasStatus(s.core.Stale(), k, backups.Damaged) { // this run may have sent what they lack
		s.askVerification(ctx, k)
	}
	ctx, cancel := context.WithTimeout(ctx, expireTimeout)
	defer cancel()
	if err := s.scanOwnFolder(ctx, t, k); err != nil { // the next scan tries again, and reports a failure
		s.Logger.Warn("old backups not expired", "source", k.Source(), "error", err)
	}
	return nil
}

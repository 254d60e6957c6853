package backup

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"iter"
	"maps"
	"slices"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/operation"
	"github.com/kilonova-cloud/kilonova/server/backup/target"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// newest returns the first available backup, or nil.
func newest(all iter.Seq[*backups.Backup]) *backups.Backup {
	for b := range all {
		if b.Status == backups.Available {
			return b
		}
	}
	return nil
}

// RestoreLost takes the next step for each volume and instance whose hosts are fenced. A volume is created again
// from its newest backup. When all volumes of an instance are there, it is evacuated, and its local disks are
// filled. The caller must be an administrator, and repeats the call while anything waits.
func (s *Service) RestoreLost(ctx context.Context, caller policy.Caller,
	req *api.LostRestoreRequest) ([]api.LostRestore, error) {
	var unreadable []string
	if len(req.Begun) == 0 {
		var err error
		unreadable, err = s.scanAll(ctx)
		if err != nil {
			return nil, structs.Errorf(structs.KindOf(err), "cannot tell which backups are the newest: %w", err)
		}
	}
	rd, err := s.core.Read(ctx)
	if err != nil {
		return nil, err
	}
	r := &rescue{Service: s, rd: rd, caller: caller, dryRun: req.DryRun, begun: map[string]bool{},
		unreadable: unreadable, volumes: map[structs.VolumeID]api.LostRestore{}}
	for _, id := range req.Begun {
		r.begun[id] = true
	}
	all := []api.LostRestore{}
	for v := range volumes.Volumes(rd) {
		if item, isLost := r.volume(ctx, v); isLost {
			all, r.volumes[v.ID] = append(all, item), item
		}
	}
	for ins := range instances.AllInstances(rd) {
		h := instances.GetHost(rd, ins.HostID)
		switch {
		case h == nil || !ins.Counts() || r.begun[string(ins.ID)]:
		case doesNotAnswer(rd, h):
			all = append(all, r.instance(ctx, h, ins))
		case r.brokeOff(ins):
			all = append(all, conclude(itemOf(instanceSource(ins)), conflict("its restore has broken off: run `kilonova "+
				"backup restore -in-place %s`, and start it", ins.Incomplete.BackupID)))
		}
	}
	return append(all, r.replacedDisks(all)...), ctx.Err()
}

// doesNotAnswer reports whether a host is down, or has not reported since the restore of the state.
func doesNotAnswer(rd state.Reader, h *instances.Host) bool {
	return h.Status == instances.HostDown || instances.Unreported(rd, h.ID)
}

// rescue is one call of RestoreLost.
type rescue struct {
	*Service
	rd      state.Reader
	caller  policy.Caller
	dryRun  bool
	begun   map[string]bool                      // ids
	volumes map[structs.VolumeID]api.LostRestore // those that are not there yet
	// unreadable has the ids of the sources with a damaged manifest, whose date is unknown.
	unreadable []string
}

// brokeOff reports whether an instance has only a part of one of its own backups, as after an earlier call.
func (r *rescue) brokeOff(ins *instances.Instance) bool {
	if ins.Incomplete == nil || ins.OperationID != "" {
		return false
	}
	b := backups.Get(r.rd, ins.Incomplete.BackupID)
	return b != nil && b.SourceID == string(ins.ID)
}

// replacedDisks lists the instances that have gone on with blank disks and have a backup from before, except for those
// in listed. Only their owners can tell whether the new disks may be overwritten.
func (r *rescue) replacedDisks(listed []api.LostRestore) (all []api.LostRestore) {
	seen := maps.Clone(r.begun)
	for _, item := range listed {
		seen[item.ID] = true
	}
	for loss := range instances.DiskLosses(r.rd) { // oldest first
		id := string(loss.InstanceID)
		b := lastBefore(backups.OfSource(r.rd, id), loss)
		if b == nil || seen[id] || r.restoredSince(loss) {
			continue
		}
		seen[id] = true
		item := api.LostRestore{Kind: b.Kind.String(), ID: id, Name: loss.Name, ProjectID: string(loss.ProjectID),
			BackupID: string(b.ID), BackupAt: api.Time{Time: b.CreatedAt.Time()}}
		cure := "run `kilonova backup restore -name NAME " + item.BackupID + "`"
		if _, exists := sourceOf(r.rd, b.Key); exists {
			cure = "stop it and run `kilonova backup restore -in-place " + item.BackupID + "`"
		}
		all = append(all, conclude(item, conflict("the cluster has given it new local disks: %s", cure)))
	}
	return all
}

// restoredSince reports whether an instance is being restored, or was restored after a loss.
func (r *rescue) restoredSince(loss *instances.DiskLoss) bool {
	for op := range instances.OperationsOfInstance(r.rd, loss.InstanceID) {
		succeeds := op.Status == instances.OpSucceeded || !op.Status.Final()
		if op.Args.Restore != nil && succeeds && op.ModifyIndex >= loss.Index {
			return true
		}
	}
	return false
}

func localDisks(rd state.Reader, ins *instances.Instance) []target.Disk {
	return slices.DeleteFunc(disksOf(rd, ins), func(d target.Disk) bool { return d.Volume != nil })
}

func itemOf(of Source) api.LostRestore {
	return api.LostRestore{Kind: of.Kind.String(), ID: of.ID, Name: of.Name, ProjectID: string(of.ProjectID)}
}

// conclude gives an item the result of the attempt to begin its restore.
func conclude(item api.LostRestore, err error) api.LostRestore {
	item.Status = api.LostRestoring
	if err != nil {
		item.Status, item.Note = api.LostRefused, err.Error()
	}
	return item
}

// choose returns the newest backup that can be read. It notes in item that a newer one cannot.
func (r *rescue) choose(ctx context.Context, all iter.Seq[*backups.Backup],
	item *api.LostRestore) (*target.Manifest, error) {
	const doubt = "a damaged manifest may be of a newer backup"
	if slices.Contains(r.unreadable, item.ID) {
		item.Note = doubt
	}
	var failure error
	for b := range all {
		if slices.Contains(r.unreadable, b.SourceID) { // a volume is also in the backups of its instance
			item.Note = cmp.Or(item.Note, doubt)
		}
		if b.Content == nil || b.Status == backups.Deleting {
			continue
		}
		if b.Status != backups.Available {
			item.Note = cmp.Or(item.Note, fmt.Sprintf("its newer backup %s is %s", b.ID, b.Status))
			continue
		}
		m, err := r.Targets.describe(ctx, b)
		if err == nil {
			item.BackupID, item.BackupAt = m.ID, api.Time{Time: m.CreatedAt}
			return m, nil
		}
		if structs.Transient(err) { // an older one would lose data for nothing
			return nil, err
		}
		failure = cmp.Or(failure, err)
		item.Note = cmp.Or(item.Note, fmt.Sprintf("its newer backup %s cannot be read: %v", b.ID, err))
	}
	return nil, failure
}

func (r *rescue) volume(ctx context.Context, v *volumes.Volume) (item api.LostRestore, isLost bool) {
	item = itemOf(volumeSource(v))
	switch {
	case v.BeingRestored():
		item.BackupID = string(v.Jobs[0].Saved.BackupID)
		return conclude(item, nil), v.Jobs[0].Number > 1 // the first job is that of a new volume
	case !commands.VolumeIsLost(r.rd, v):
		err := r.checkCopies(v)
		return conclude(item, err), err != nil
	case r.begun[item.ID]:
		item.Status, item.Note = api.LostFailed, "`kilonova volume status "+item.ID+"` shows why"
		return item, true
	}
	m, err := r.choose(ctx, backups.WithVolume(r.rd, v.ID), &item)
	if err == nil && m == nil {
		item.Status = api.LostNoBackup
		return item, !v.NeverCreated()
	}
	if err := cmp.Or(err, commands.CheckRenewal(r.rd, v)); err != nil || r.dryRun {
		return conclude(item, err), true
	}
	index := slices.Index(namesOf(m.Disks), item.ID)
	_, err = commands.VolumeRenew.Propose(ctx, r.core, &commands.RenewRequest{
		Action:  volumes.Action{VolumeID: v.ID, RequestID: r.caller.RequestID, Now: r.now()},
		From:    volumes.SavedDisk{BackupID: structs.InstanceBackupID(m.ID), Index: index},
		SizeGiB: gibOf(&m.Disks[index])})
	return conclude(item, err), true
}

// checkCopies says what to do about a volume that is not lost for certain. It returns nil if a host that answers has
// a copy in sync, or if the volume needs none.
func (r *rescue) checkCopies(v *volumes.Volume) error {
	if len(v.Copies) == 0 || v.Status == volumes.Deleting {
		return nil
	}
	err := conflict("only a stale copy is left: keep that with `kilonova volume recover`, or restore a backup with " +
		"-volume")
	for _, id := range v.InSync() {
		if commands.HostIsGone(r.rd, id) {
			continue
		}
		h := instances.GetHost(r.rd, id)
		if !doesNotAnswer(r.rd, h) {
			return nil
		}
		err = notFenced(h)
	}
	return err
}

// awaitedVolumes reports whether volumes of an instance are being restored. It returns an error if one cannot be.
func (r *rescue) awaitedVolumes(ins *instances.Instance) (awaited bool, _ error) {
	for a := range volumes.InstanceDisks(r.rd, ins.ID) {
		item, isLost := r.volumes[a.VolumeID]
		if isLost && item.Status != api.LostRestoring {
			return false, conflict("its volume %s is lost, and is not being restored", a.VolumeID)
		}
		awaited = awaited || isLost
	}
	return awaited, nil
}

func (r *rescue) instance(ctx context.Context, h *instances.Host, ins *instances.Instance) api.LostRestore {
	item := itemOf(instanceSource(ins))
	if !commands.HostIsGone(r.rd, h.ID) {
		return conclude(item, notFenced(h))
	}
	if other := instances.AwaitedHost(r.rd); other != nil && ins.FromBackup(r.rd) {
		return conclude(item, conflict("another host may have a newer guest of it: if that is lost, %s",
			fenceAdvice(other)))
	}
	if ins.OperationID != "" {
		return conclude(item, conflict("it has an operation: repeat the command when that has ended"))
	}
	m, err := r.choose(ctx, backups.OfSource(r.rd, ins.ID), &item)
	if err != nil {
		return conclude(item, err)
	}
	op := newOperation(r.caller, ins.ID, instances.OpEvacuate)
	op.RequestID = "req-" + nomadlike.NewUUID() // it stands for this instance's operations
	local := localDisks(r.rd, ins)
	switch {
	case ins.Incomplete != nil:
		item.Note = "it only moves, and stays off until its earlier restore or import is completed"
	case len(local) > 0 && h.KeepsDisksOf(ins):
		// They may be newer than any backup, or gone with their pool. Only a person can tell.
		err = conflict("its local disks are in Ceph: evacuate it if the pool has survived, or else %s", advice)
	case m != nil:
		op.Args.Restore, err = localRestore(ins, local, m)
	case len(local) > 0:
		item.Status = api.LostNoBackup
		return item
	}
	awaited, volumeErr := r.awaitedVolumes(ins)
	if err := cmp.Or(err, volumeErr); err != nil || r.dryRun {
		return conclude(item, err)
	}
	if awaited {
		item.Status = api.LostWaiting
		return item
	}
	item.RequestID = op.RequestID
	return conclude(item, r.evacuate(ctx, ins, op))
}

func notFenced(h *instances.Host) error {
	return conflict("its host is not fenced: if that is lost, %s", fenceAdvice(h))
}

func fenceAdvice(h *instances.Host) string {
	return "wait until it is down, make sure that it is off, and run `kilonova host fence -confirm-off " + h.Name + "`"
}

// localRestore returns the restore of the local disks and the firmware of an instance. Its volumes are left out:
// they have survived with newer data, or are restored by themselves.
func localRestore(ins *instances.Instance, local []target.Disk, m *target.Manifest) (*instances.Restore, error) {
	restore := &instances.Restore{BackupID: structs.InstanceBackupID(m.ID), Disks: make([]string, len(m.Disks))}
	for _, d := range local {
		i := slices.Index(namesOf(m.Disks), d.Name)
		if slices.Contains(m.LeftOut, d.Name) {
			continue
		}
		if i < 0 {
			return nil, conflict("its newest backup lacks the disk %s: %s", d.Name, advice)
		}
		restore.Disks[i] = d.Name
	}
	return restore, sameHardware(ins, m)
}

func (r *rescue) evacuate(ctx context.Context, ins *instances.Instance, op instances.Operation) (err error) {
	img := images.GetImage(r.rd, ins.ImageID)
	if op.Args.Restore != nil && !ins.Flavor.RootOnVolume && (img == nil || !img.HasData()) {
		if ins.Flavor.RootGiB == 0 {
			return conflict("its image is gone, and its flavor has no size for the root disk: %s", advice)
		}
		op.Args.ImageID, err = r.blankImage(ctx)
		if err != nil {
			return err
		}
	}
	op.Args.DataGiB = operation.DataGiB(r.rd, op.Kind, ins, op.Args.ImageID)
	begun, err := commands.OperationCreate.Propose(ctx, r.core, &instances.OperationCreateRequest{Operation: op,
		Migration: structs.MigrationID(nomadlike.NewUUID()), Admin: true, IfIndex: ins.ModifyIndex, Now: r.now()})
	if err == nil && begun == "" {
		return conflict("it has changed meanwhile: repeat the command")
	}
	return err
}

const blankImageName = "blank root disk of restored instances"

// blankImage returns the image of zeros from which a host makes a root disk whose own image was deleted. It has no
// project, so that only administrators see it.
func (s *Service) blankImage(ctx context.Context) (structs.ImageID, error) {
	const size = 1 << 20
	sums, err := s.storeBlob(ctx, bytes.NewReader(make([]byte, size)))
	if err != nil {
		return "", err
	}
	servers, err := s.core.Blobs().Spread(ctx, sums.SHA512)
	if err != nil {
		return "", err
	}
	rd, err := s.core.Read(ctx)
	if err != nil {
		return "", err
	}
	for img := range images.ImagesByBytes(rd, sums.SHA512) {
		if img.ProjectID == "" && img.Name == blankImageName && img.HasData() {
			return img.ID, nil
		}
	}
	img := images.Image{ID: structs.ImageID(nomadlike.NewUUID()), Name: blankImageName, Visibility: "private",
		Status: images.ImageActive, DiskFormat: "raw", ContainerFormat: "bare", Protected: true, Hidden: true,
		Size: size, VirtualSize: size, MD5: sums.MD5, SHA512: sums.SHA512, Servers: servers, CreatedAt: s.now(),
		UpdatedAt: s.now()}
	_, err = images.ImageUpsert.Propose(ctx, s.core, &images.ImageUpsertRequest{Image: img, Create: true})
	return img.ID, err
}

package inventory

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/ec2s"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/metadefs"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/objects"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/providers"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/regions"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

// objectsAtOnce is the number of objects that one log entry deletes.
const objectsAtOnce = 250

func (p *purge) instance(ins *instances.Instance) error {
	if ins.Task == instances.TaskDeleting {
		return nil
	}
	// The state machine cannot tell that a project of an external Keystone is gone.
	if protection := instances.NoDelete | instances.NoStop; ins.Lifecycle.Has(protection) {
		unprotect := &instances.LifecycleRequest{ID: ins.ID, Clear: protection, Admin: true, Now: p.now}
		if err := propose(p, commands.LifecycleSet, unprotect); err != nil {
			return err
		}
	}
	op := instances.Operation{ID: structs.OperationID(nomadlike.NewClusteredUUID()), Kind: instances.OpDelete,
		InstanceID: ins.ID, ProjectID: p.caller.ProjectID, UserID: p.caller.UserID, RequestID: p.caller.RequestID}
	return propose(p, commands.OperationCreate,
		&instances.OperationCreateRequest{Operation: op, Admin: true, Now: p.now})
}

func (p *purge) instanceBackup(b *backups.Backup) error {
	f := backups.GetFolder(p.rd, b.Key)
	failed := f != nil && f.PruneHeld
	if b.Status == backups.Deleting && !failed && !backups.AwaitsTakeOver(p.rd) {
		return nil
	}
	// This also repeats a prune that has failed.
	err := propose(p, commands.BackupDelete, &commands.BackupDeleteRequest{ID: b.ID})
	if err == nil && failed {
		return errors.New(f.PruneError)
	}
	return err
}

func (p *purge) orphan(o *instances.Orphan) error {
	if o.Remove {
		return nil
	}
	return propose(p, commands.OrphanRemove, &instances.OrphanRequest{HostID: o.HostID, InstanceID: o.Guest.InstanceID})
}

func (p *purge) keptDisk(o *instances.Orphan) error {
	return propose(p, commands.KeptRemove, &commands.KeptRemoveRequest{ID: o.Kept.ID})
}

func (p *purge) diskLoss(l *instances.DiskLoss) error {
	return propose(p, commands.LossAcknowledge,
		&commands.LossAcknowledgeRequest{InstanceID: l.InstanceID, Index: l.Index})
}

func (p *purge) keptRoot(mark *volumes.KeptRoot) error {
	return propose(p, volumes.KeptRootRelease, &volumes.KeptRootRequest{VolumeID: mark.VolumeID})
}

func (p *purge) pointer(v *regions.Pointer) error {
	if v.Order != "" { // the instance may yet be created
		return fmt.Errorf("region %s has not answered the request for it", v.Region)
	}
	return propose(p, regions.PointerDelete, &regions.PointerDeleteRequest{IDs: []structs.InstanceID{v.ID}})
}

func (p *purge) diskImport(i *ec2s.Import) error {
	return propose(p, ec2s.ImportWrite, &ec2s.ImportRequest{Import: *i, Index: i.ModifyIndex, Remove: true})
}

func (p *purge) serverGroup(g *instances.ServerGroup) error {
	return propose(p, instances.ServerGroupDelete, &instances.ServerGroupDeleteRequest{ID: g.ID})
}

func (p *purge) allocation(c *providers.Consumer) error {
	return propose(p, providers.Release, &providers.ReleaseRequest{ID: c.ID})
}

func (p *purge) transfer(t *volumes.Transfer) error {
	return propose(p, volumes.TransferEnd, &volumes.TransferEndRequest{ID: t.ID, Now: p.now})
}

func (p *purge) groupSnapshot(s *volumes.GroupSnapshot) error {
	if s.Status == volumes.Deleting {
		return nil
	}
	for part := range volumes.MemberSnapshots(p.rd, s.ID) {
		err := cmp.Or(p.checkThawed(part.VolumeID), p.checkUnshared("volume-snapshot", string(part.ID)))
		if err != nil {
			return err
		}
	}
	return propose(p, volumes.GroupSnapshotDelete,
		&volumes.GroupSnapshotRequest{ID: s.ID, RequestID: p.caller.RequestID, Now: p.now})
}

func (p *purge) snapshot(s *volumes.Snapshot) error {
	if s.Status == volumes.Deleting {
		return nil
	}
	if err := p.checkThawed(s.VolumeID); err != nil {
		return err
	}
	return propose(p, volumes.SnapshotDelete,
		&volumes.SnapshotDeleteRequest{Action: p.action(s.VolumeID), SnapshotID: s.ID, Force: true})
}

func (p *purge) volume(v *volumes.Volume) error {
	if v.Status == volumes.Deleting && len(v.Jobs) > 0 {
		return nil
	}
	if err := p.checkThawed(v.ID); err != nil {
		return err
	}
	for a := range volumes.VolumeAttachments(p.rd, v.ID) {
		if a.Disk != nil { // the deletion of the instance ends it
			return nil
		}
		err := propose(p, volumes.AttachmentDelete,
			&volumes.DetachRequest{Action: p.action(v.ID), AttachmentID: a.ID, Force: true})
		if err != nil {
			return err
		}
	}
	group := volumes.GetGroup(p.rd, v.GroupID)
	if group != nil && group.ProjectID == p.project { // it goes with its group
		return nil
	}
	// After a failed adoption the data is still the operator's, and only a forced deletion would remove it.
	force := v.Status != volumes.ErrorManaging
	return propose(p, volumes.VolumeDelete, &volumes.DeleteRequest{Action: p.action(v.ID), Force: force})
}

func (p *purge) volumeGroup(g *volumes.Group) error {
	for v := range volumes.GroupVolumes(p.rd, g.ID) {
		if err := p.checkThawed(v.ID); err != nil {
			return err
		}
	}
	return propose(p, volumes.GroupDelete,
		&volumes.GroupDeleteRequest{ID: g.ID, Volumes: true, RequestID: p.caller.RequestID, Now: p.now})
}

func (p *purge) action(id structs.VolumeID) volumes.Action {
	return volumes.Action{VolumeID: id, RequestID: p.caller.RequestID, Now: p.now}
}

func (p *purge) checkThawed(id structs.VolumeID) error {
	v := volumes.GetVolume(p.rd, id)
	if v != nil && v.InFrozenStore(p.rd) {
		return fmt.Errorf("the store of volume %s is frozen", id)
	}
	return nil
}

func (p *purge) backup(b *volumes.Backup) error {
	return propose(p, volumes.BackupDelete, &volumes.BackupDeleteRequest{ID: b.ID, Force: true})
}

func (p *purge) message(m *volumes.Message) error {
	return propose(p, volumes.MessageDelete, &volumes.MessageDeleteRequest{ID: m.ID})
}

func (p *purge) image(i *images.Image) error {
	if i.Protected {
		unprotect := &images.ImageReplaceRequest{Image: *i, IfIndex: i.ModifyIndex}
		unprotect.Image.Protected = false
		if err := propose(p, images.ImageReplace, unprotect); err != nil {
			return err
		}
	}
	return propose(p, images.ImageDelete, &images.ImageDeleteRequest{ID: i.ID})
}

func (p *purge) namespace(n *metadefs.Namespace) error {
	return propose(p, metadefs.NamespaceDelete, &metadefs.NamespaceDeleteRequest{Name: n.Name, Index: n.ModifyIndex})
}

func (p *purge) bucket(b *objects.Bucket) error {
	request := &objects.DeleteRequest{Bucket: b.Ref()}
	for o := range objects.VersionsFrom(p.rd, b, "") {
		request.Objects = append(request.Objects, objects.Deletion{Key: o.Key, Version: b.VersionOf(o)})
		if len(request.Objects) < objectsAtOnce {
			continue
		}
		if err := propose(p, objects.Delete, request); err != nil || p.late() {
			return err
		}
		request.Objects = nil
	}
	if err := propose(p, objects.Delete, request); err != nil {
		return err
	}
	return propose(p, objects.BucketDelete, &request.Bucket)
}

// subnet deletes a subnet on the network of another project. The others go with their network.
func (p *purge) subnet(s *networks.Subnet) error {
	if networks.GetNetwork(p.rd, s.NetworkID).ProjectID == p.project {
		return nil
	}
	return propose(p, networks.SubnetDelete, &networks.SubnetDeleteRequest{ID: s.ID, Now: p.now})
}

func (p *purge) membership(m *images.ImageMember) error {
	return propose(p, images.ImageMemberRemove,
		&images.ImageMemberRemoveRequest{ImageID: m.ImageID, ProjectID: p.project})
}

func (p *purge) flavorAccess(f *instances.Flavor) error {
	return propose(p, instances.FlavorAccessRemove,
		&instances.FlavorAccessRequest{ID: f.ID, ProjectID: p.project, Now: p.now})
}

func (p *purge) typeAccess(t *volumes.Type) error {
	return propose(p, volumes.TypeAccess,
		&volumes.TypeAccessRequest{ID: t.ID, ProjectID: p.project, Remove: true, Now: p.now})
}

func (p *purge) quotas() error {
	if err := propose(p, instances.QuotaDelete, &instances.QuotaDeleteRequest{ProjectID: p.project}); err != nil {
		return err
	}
	return propose(p, volumes.QuotaSet, &volumes.QuotaRequest{ProjectID: p.project, Reset: true})
}

// grants takes the project out of the access lists of other projects' buckets and objects. It reads all objects, so
// Purge calls it only at the end.
func (p *purge) grants() error {
	toProject := func(g objects.Grant) bool { return g.ProjectID == p.project }
	for b := range objects.Buckets(p.rd) {
		for o := range objects.VersionsFrom(p.rd, b, "") {
			if !slices.ContainsFunc(o.Grants, toProject) {
				continue
			}
			update := &objects.UpdateRequest{Properties: o.Properties, Bucket: b.Ref(), Key: o.Key,
				Version: b.VersionOf(o), Index: o.ModifyIndex}
			update.Grants = slices.DeleteFunc(slices.Clone(o.Grants), toProject)
			if err := propose(p, objects.Update, update); err != nil {
				return err
			}
		}
		if !slices.ContainsFunc(b.Grants, toProject) {
			continue
		}
		update := *b
		update.Grants = slices.DeleteFunc(slices.Clone(b.Grants), toProject)
		if err := propose(p, objects.BucketUpdate, &update); err != nil {
			return err
		}
	}
	return nil
}

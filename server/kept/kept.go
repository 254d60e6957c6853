// Package kept gives owners the disks that the cluster has replaced and kept, and the records of those losses.
//
// Local disks are kept as orphans on their hosts (instances.Kept), and volumes as ordinary volumes with a mark
// (volumes.KeptRoot). The state machine decides what is kept. This package shows both kinds as one list.
package kept

import (
	"context"
	"errors"
	"iter"
	"slices"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/duty"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// The rules for kept disks and losses.
var (
	RuleRestore     = policy.DefineForTarget("kilonova:kept_disks:restore", policy.MemberOrAdmin)
	RuleDelete      = policy.DefineForTarget("kilonova:kept_disks:delete", policy.MemberOrAdmin)
	RuleAcknowledge = policy.DefineForTarget("kilonova:disk_losses:acknowledge", policy.MemberOrAdmin)
)

// Hosts reaches the hosts that keep disks.
type Hosts interface {
	DiskSession(ctx context.Context, req *backups.SessionRequest) (*backups.SessionReply, error)
}

// VolumeDeleter deletes a volume of the built-in or of an external Block Storage service.
type VolumeDeleter interface {
	DeleteVolume(ctx context.Context, caller policy.Caller, id string) error
}

// Service restores and deletes kept disks. It is safe for concurrent use.
type Service struct {
	core   nomadlike.Core
	hosts  Hosts
	logger hclog.Logger
}

// New returns the service.
func New(core nomadlike.Core, hosts Hosts, logger hclog.Logger) *Service {
	return &Service{core: core, hosts: hosts, logger: logger}
}

func (s *Service) now() structs.Time { return structs.TimeOf(s.core.WallClock().Now()) }

// List returns the kept disks of a project, or with "" of all projects, oldest first. Only administrators see hosts.
func List(rd state.Reader, project structs.ProjectID, admin bool) []api.KeptDisk {
	orphans, roots := instances.KeptOrphans(rd), volumes.KeptRoots(rd)
	if project != "" {
		orphans, roots = instances.ProjectKeptOrphans(rd, project), volumes.KeptRoots(rd, string(project))
	}
	return view(rd, orphans, roots, admin)
}

// OfJob is List for the earlier instances of a job, without hosts.
func OfJob(rd state.Reader, project structs.ProjectID, job string) []api.KeptDisk {
	orphans := state.Where(instances.ProjectKeptOrphans(rd, project), func(o *instances.Orphan) bool {
		return o.Kept.Job == job && !o.Remove
	})
	return view(rd, orphans, volumes.KeptRoots(rd, string(project), job), false)
}

func view(rd state.Reader, orphans iter.Seq[*instances.Orphan], roots iter.Seq[*volumes.KeptRoot],
	admin bool) []api.KeptDisk {
	all := []api.KeptDisk{}
	for o := range orphans {
		all = append(all, viewOrphan(rd, o, admin))
	}
	for root := range roots {
		all = append(all, viewRoot(rd, root))
	}
	slices.SortStableFunc(all, func(a, b api.KeptDisk) int { return a.KeptAt.Compare(b.KeptAt.Time) })
	return all
}

func viewOrphan(rd state.Reader, o *instances.Orphan, admin bool) api.KeptDisk {
	k, h := o.Kept, instances.GetHost(rd, o.HostID)
	v := api.KeptDisk{ID: k.ID, Kind: "local", ProjectID: string(k.ProjectID), InstanceID: string(o.Guest.InstanceID),
		Name: k.Name, Job: k.Job, Cause: string(k.Cause), Disks: diskNames(k), SizeGiB: k.Flavor.LocalRootGiB(),
		Status: "available", KeptAt: stamp(k.At), Until: stamp(k.Until)}
	for _, d := range k.Ephemerals {
		v.SizeGiB += d.GiB
	}
	switch {
	case o.Remove:
		v.Status = "deleting"
	case !h.Reachable():
		v.Status = "unreachable"
	case volumes.ReadsKept(rd, k.ID):
		v.Status = "restoring"
	}
	if admin && h != nil {
		v.Host = h.Name
	}
	return v
}

func viewRoot(rd state.Reader, root *volumes.KeptRoot) api.KeptDisk {
	v := api.KeptDisk{ID: string(root.VolumeID), Kind: "volume", ProjectID: string(root.ProjectID),
		InstanceID: string(root.InstanceID), Name: root.Slot, Job: root.Job, Cause: root.Cause,
		Disks: []string{backups.RootDisk}, SizeGiB: root.SizeGiB, Status: "available", KeptAt: stamp(root.At)}
	if root.Cause == volumes.CauseRestore {
		v.Disks = []string{"volume"}
	}
	if own := volumes.GetVolume(rd, root.VolumeID); own != nil && !own.Reachable(rd) {
		v.Status = "unreachable"
	}
	return v
}

func stamp(t structs.Time) api.Time {
	if t.IsZero() {
		return api.Time{}
	}
	return api.Time{Time: t.Time().UTC()}
}

// diskNames returns the names by which drivers know the local disks of a kept orphan.
func diskNames(k *instances.Kept) []string {
	names := []string{}
	if !k.Flavor.RootOnVolume {
		names = append(names, backups.RootDisk)
	}
	for i := range k.Ephemerals {
		names = append(names, backups.EphemeralDisks[i])
	}
	return names
}

// found has the record of kept disks. Either orphan or root is set.
type found struct {
	rd     state.Reader
	orphan *instances.Orphan
	root   *volumes.KeptRoot
}

// find returns kept disks to which the rule gives the caller access.
func (s *Service) find(ctx context.Context, caller policy.Caller, rule *policy.Rule, id string) (f found, err error) {
	if f.rd, err = s.core.Read(ctx); err != nil {
		return f, err
	}
	f.orphan = instances.GetKeptOrphan(f.rd, id)
	f.root = volumes.GetKeptRoot(f.rd, structs.VolumeID(id))
	var owner policy.Target
	if f.orphan != nil {
		owner.ProjectID = f.orphan.Kept.ProjectID
	} else if f.root != nil {
		owner.ProjectID = f.root.ProjectID
	}
	if owner.ProjectID == "" || !caller.Can(policy.SeeProject, owner) {
		return f, structs.Errorf(structs.KindNotFound, "there are no kept disks %.80q", id)
	}
	return f, caller.Authorize(rule, owner)
}

// Delete begins to delete kept disks.
func (s *Service) Delete(ctx context.Context, caller policy.Caller, storage VolumeDeleter, id string) error {
	f, err := s.find(ctx, caller, RuleDelete, id)
	if err != nil {
		return err
	}
	if f.orphan != nil {
		_, err = commands.KeptRemove.Propose(ctx, s.core, &commands.KeptRemoveRequest{ID: id})
		return err
	}
	for snapshot := range volumes.VolumeSnapshots(f.rd, f.root.VolumeID) {
		return conflict("the kept volume has snapshots: run `kilonova volume snapshot delete %s` first",
			snapshot.ID)
	}
	err = storage.DeleteVolume(ctx, caller, id)
	if err != nil && !structs.IsKind(err, structs.KindNotFound) {
		return err
	}
	// The state does not learn of deletions in an external service.
	_, err = volumes.KeptRootRelease.Propose(ctx, s.core, &volumes.KeptRootRequest{VolumeID: f.root.VolumeID})
	return err
}

// Expire is the duty of the leader that removes the local disks of repairs after instances.KeptFor.
func Expire(ctx context.Context, l duty.Lead) {
	duty.Loop{Every: 10 * time.Second}.Run(ctx, func(*duty.Round) error { return expire(ctx, l) })
}

func expire(ctx context.Context, l duty.Lead) (failures error) {
	at, trusted := l.WallClock().Trusted()
	if !trusted {
		return nil
	}
	rd, now := l.Stale(), structs.TimeOf(at)
	for o := range instances.KeptOrphans(rd) {
		due := !o.Kept.Until.IsZero() && o.Kept.Until <= now
		// While the host is down, the owner cannot fetch the disks.
		if !due || o.Remove || volumes.ReadsKept(rd, o.Kept.ID) || !instances.GetHost(rd, o.HostID).Reachable() {
			continue
		}
		_, err := commands.KeptRemove.Propose(ctx, l, &commands.KeptRemoveRequest{ID: o.Kept.ID, Expired: now})
		failures = errors.Join(failures, err)
	}
	return failures
}

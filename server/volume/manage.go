package volume

import (
	"context"
	"slices"
	"uuid"

	"golang.org/x/sync/errgroup"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// The rules of managing and unmanaging.
var (
	RuleListManageable          = Policy.Define("volume_extension:list_manageable", admin)
	RuleManage                  = Policy.Define("volume_extension:volume_manage", admin)
	RuleUnmanage                = Policy.DefineForTarget("volume_extension:volume_unmanage", admin)
	RuleListManageableSnapshots = Policy.Define("snapshot_extension:list_manageable", admin)
	RuleManageSnapshot          = Policy.DefineForTarget("snapshot_extension:snapshot_manage", admin)
	RuleUnmanageSnapshot        = Policy.DefineForTarget("snapshot_extension:snapshot_unmanage", admin)
)

// Manageable is data in a store that is, or could become, a volume or snapshot.
type Manageable struct {
	volumes.Manageable
	ID       string           // of its record, or ""
	VolumeID structs.VolumeID // of a snapshot
}

// manageableStore returns the store with the name of a service or pool, and a host that reaches it.
func manageableStore(rd state.Reader, name string) (*volumes.Store, structs.HostID, error) {
	store := storeNamed(rd, name)
	if store == nil {
		return nil, "", volumes.Invalid("host", "No service named '%s' (want HOST@STORE).", name)
	}
	if host := store.Worker(rd); host != "" && store.DownAt == 0 {
		return store, host, nil
	}
	return nil, "", volumes.Invalid("host", "The service %s is down.", name)
}

// ManageableVolumes returns the data in the store with the name of a service or pool.
func (s *Service) ManageableVolumes(ctx context.Context, caller policy.Caller, pool string) ([]*Manageable, error) {
	rd, err := s.read(ctx, caller, RuleListManageable)
	if err != nil {
		return nil, err
	}
	store, host, err := manageableStore(rd, pool)
	if err != nil {
		return nil, err
	}
	return s.manageable(ctx, rd, &volumes.ManageableRequest{HostID: host, Store: store.Name})
}

// manageable asks a host, and marks the data that has a record.
func (s *Service) manageable(ctx context.Context, rd state.Reader, r *volumes.ManageableRequest) ([]*Manageable,
	error) {
	found, err := s.core.Manageable(ctx, r)
	all := make([]*Manageable, len(found))
	for i := range found {
		m := &Manageable{Manageable: found[i]}
		if v := volumes.GetVolume(rd, structs.VolumeID(m.Name)); v != nil && r.Volume == nil {
			m.ID, m.Unsafe, m.SizeGiB = m.Name, volumes.AlreadyManaged, v.SizeGiB
		}
		if r.Volume != nil {
			if m.VolumeID = r.Volume.ID; volumes.GetSnapshot(rd, structs.SnapshotID(m.Name)) != nil {
				m.ID, m.Unsafe = m.Name, volumes.AlreadyManaged
			}
		}
		all[i] = m
	}
	return all, err
}

// reference returns the data with the name of a request, or KindInvalid unless it can be managed.
func (s *Service) reference(ctx context.Context, rd state.Reader, r *volumes.ManageableRequest) (*Manageable, error) {
	all, err := s.manageable(ctx, rd, r)
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(all, func(m *Manageable) bool { return m.Name == r.Name })
	switch {
	case i < 0:
		return nil, volumes.BadReference(r.Name, "the store has nothing with that name")
	case all[i].Unsafe != "":
		return nil, volumes.BadReference(r.Name, all[i].Unsafe)
	}
	return all[i], nil
}

// Manage creates a volume of the caller's project from the data with a name in a store. spec has no size,
// origin or hints.
func (s *Service) Manage(ctx context.Context, caller policy.Caller, pool, name string, spec Spec,
	bootable bool) (*volumes.Volume, error) {
	rd, err := s.read(ctx, caller, RuleManage)
	if err != nil {
		return nil, err
	}
	prepared, err := s.prepare(ctx, rd, caller, spec)
	if structs.IsKind(err, structs.KindNotFound) {
		return nil, volumes.Invalid("volume type", "Cannot find requested '%s' volume type", spec.Type)
	} else if err != nil {
		return nil, err
	}
	store, host, err := manageableStore(rd, pool)
	if err != nil {
		return nil, err
	}
	found, err := s.reference(ctx, rd, &volumes.ManageableRequest{HostID: host, Store: store.Name, Name: name})
	if err != nil {
		return nil, err
	}
	if prepared.SizeGiB, prepared.Attributes.Bootable = found.SizeGiB, bootable; store.HostID != "" {
		prepared.Hints.Hosts = []structs.HostID{host}
	}
	return volumes.VolumeManage.Propose(ctx, s.core, &volumes.ManageRequest{Spec: *Fresh(*prepared), Store: store.Name,
		Name: name, RequestID: caller.RequestID, Now: now()})
}

// Unmanage begins to remove a volume, whose data stays in its store.
func (s *Service) Unmanage(ctx context.Context, caller policy.Caller, id structs.VolumeID) error {
	rd, _, err := volumeKind.find(ctx, s, caller, id, RuleUnmanage, RuleDelete)
	if err != nil {
		return err
	}
	if err := checkThawed(rd, id); err != nil {
		return err
	}
	return propose(ctx, s, volumes.VolumeUnmanage, &volumes.UnmanageRequest{Action: action(caller, id)})
}

// snapshotsOf returns the request for the snapshots that a volume has in its store. The host of a local
// volume's engine knows them; any host that reaches a shared store does.
func snapshotsOf(rd state.Reader, v *volumes.Volume) *volumes.ManageableRequest {
	r := &volumes.ManageableRequest{HostID: v.Engine, Store: v.Store, Volume: &v.Layout}
	if v.Shared != "" {
		r.HostID = v.Pools(rd)[0].Worker(rd)
	}
	return r
}

// hasStableData reports whether hosts can be asked about the data of a volume.
func hasStableData(v *volumes.Volume) bool {
	return !v.NoData && v.Doubt == nil && !v.Encrypted &&
		!slices.Contains([]volumes.Status{volumes.Creating, volumes.Deleting, volumes.Unmanaging}, v.Status)
}

// hostQuestions limits the volumes about which hosts are asked at once.
const hostQuestions = 8

// ManageableSnapshots returns the snapshots of the volumes in the store with the name of a service or pool.
func (s *Service) ManageableSnapshots(ctx context.Context, caller policy.Caller, pool string) ([]*Manageable, error) {
	rd, err := s.read(ctx, caller, RuleListManageableSnapshots)
	if err != nil {
		return nil, err
	}
	store, _, err := manageableStore(rd, pool)
	if err != nil {
		return nil, err
	}
	held := slices.Collect(state.Where(volumes.Volumes(rd), func(v *volumes.Volume) bool {
		return store.Holds(v) && hasStableData(v)
	}))
	lists := make([][]*Manageable, len(held))
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(hostQuestions)
	for i, v := range held {
		group.Go(func() (err error) {
			if lists[i], err = s.manageable(ctx, rd, snapshotsOf(rd, v)); structs.IsKind(err, structs.KindNotFound) {
				return nil // the volume was deleted meanwhile
			}
			return err
		})
	}
	err = group.Wait()
	return slices.Concat(lists...), err
}

// ManageSnapshot creates the record of the snapshot with a name that a volume has in its store. A name that
// is an id stays its id.
func (s *Service) ManageSnapshot(ctx context.Context, caller policy.Caller, name string,
	spec SnapshotSpec) (*volumes.Snapshot, error) {
	rd, v, err := volumeKind.find(ctx, s, caller, spec.VolumeID, RuleManageSnapshot, RuleCreateSnapshot)
	if err != nil {
		return nil, err
	}
	if !hasStableData(v) {
		return nil, volumes.Invalid("volume", "Volume %s is encrypted or has no data, so it has no snapshots to "+
			"manage.", v.ID)
	}
	if err := checkThawed(rd, v.ID); err != nil {
		return nil, err
	}
	r := snapshotsOf(rd, v)
	r.Name = name
	found, err := s.reference(ctx, rd, r)
	if err != nil {
		return nil, err
	}
	id := name
	if parsed, err := uuid.Parse(name); err != nil || parsed.String() != name {
		id = nomadlike.NewUUID()
	}
	return volumes.SnapshotManage.Propose(ctx, s.core, &volumes.SnapshotManageRequest{Name: name,
		Snapshot: volumes.Snapshot{ID: structs.SnapshotID(id), VolumeID: v.ID, UserID: caller.UserID, Name: spec.Name,
			Description: spec.Description, Metadata: spec.Metadata, SizeGiB: found.SizeGiB},
		RequestID: caller.RequestID, Now: now()})
}

// UnmanageSnapshot removes the record of a snapshot, which stays with its volume under its id.
func (s *Service) UnmanageSnapshot(ctx context.Context, caller policy.Caller, id structs.SnapshotID) error {
	rd, snap, err := snapshotKind.find(ctx, s, caller, id, RuleShowSnapshot, RuleUnmanageSnapshot, RuleDeleteSnapshot)
	if err != nil {
		return err
	}
	if err := checkThawed(rd, snap.VolumeID); err != nil {
		return err
	}
	return propose(ctx, s, volumes.VolumeUnmanage, &volumes.UnmanageRequest{Action: action(caller, snap.VolumeID),
		SnapshotID: id})
}

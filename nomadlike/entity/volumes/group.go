package volumes

import (
	"cmp"
	"iter"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Group is a set of volumes of one project, in any stores, of which snapshots are taken together.
type Group struct {
	structs.Meta
	ID          string                 `codec:"id"`
	ProjectID   structs.ProjectID      `codec:"p"`
	UserID      structs.UserID         `codec:"u"`
	Name        *string                `codec:"n,omitempty"`
	Description *string                `codec:"d,omitempty"`
	TypeID      string                 `codec:"ty"`
	VolumeTypes []structs.VolumeTypeID `codec:"vt"`          // that its volumes may have
	Zone        string                 `codec:"z,omitempty"` // of new volumes that ask for none
	// SnapshotID is the group snapshot, or SourceID the group, of which this one is a copy.
	SnapshotID string `codec:"gs,omitempty"`
	SourceID   string `codec:"src,omitempty"`

	// The state sets the other fields.
	Status    Status       `codec:"s"`
	CreatedAt structs.Time `codec:"created"`
}

// Require returns Cinder's refusal unless the group has one of the statuses.
func (g *Group) Require(action string, allowed ...Status) error {
	return requireStatus("Group", g.ID, g.Status, action, allowed)
}

var groupCharge = []charge{{QuotaGroups, 1}}

var groupTable = state.NewTable("volume_groups", func(v *Group) []string { return []string{v.ID} },
	state.NewIndex("project", func(v *Group, keys *state.Keys) {
		keys.Add(string(v.ProjectID), state.NewestFirst(v.CreatedAt))
	}),
	state.NewIndex("type", func(v *Group, keys *state.Keys) { keys.Add(v.TypeID) }),
	state.NewIndex("volume_type", func(v *Group, keys *state.Keys) {
		for _, t := range v.VolumeTypes {
			keys.Add(string(t))
		}
	}))

// GetGroup returns a group, or nil.
func GetGroup(r state.Reader, id string) *Group { return groupTable.Get(r, id) }

// Groups iterates over all groups.
func Groups(r state.Reader) iter.Seq[*Group] { return groupTable.All(r) }

// ProjectGroups iterates over the groups of a project, newest first.
func ProjectGroups(r state.Reader, p structs.ProjectID) iter.Seq[*Group] {
	return groupTable.Scan(r, "project", string(p))
}

// GroupVolumes iterates over the volumes of a group.
func GroupVolumes(r state.Reader, id string) iter.Seq[*Volume] {
	return volumeTable.Scan(r, "group", id)
}

func setGroupStatus(tx *state.Txn, old *Group, status Status) {
	g := *old
	g.Status = status
	groupTable.Put(tx, &g)
}

// CheckUngrouped refuses what Cinder does not allow for the volumes of a group. action completes "to ...".
func (v *Volume) CheckUngrouped(action string) error {
	if v.GroupID != "" {
		return Invalid("volume", "Volume %s must not belong to a group to %s, but is in group %s.", v.ID, action,
			v.GroupID)
	}
	return nil
}

// join makes a copy of a volume a member of a group.
func (v *Volume) join(r state.Reader, id string) error {
	refuse := func(reason string, args ...any) error {
		return Invalid("volume", "Cannot add volume %s to group %s "+reason, append([]any{v.ID, id}, args...)...)
	}
	switch g := GetGroup(r, id); {
	case g == nil:
		return NotFound("Group", id)
	case v.GroupID != "":
		return refuse("because it is already in group %s.", v.GroupID)
	case v.ProjectID != g.ProjectID:
		return refuse("as they belong to different projects.")
	case !slices.Contains(g.VolumeTypes, v.TypeID):
		return refuse("because volume type %s is not supported by the group.", v.TypeID)
	default:
		v.GroupID = id
		return g.Require("add a volume", Available)
	}
}

// GroupCreateRequest creates a group. With a SnapshotID or SourceID it takes its types from that, and
// gets a copy of each volume. An exceeded quota is KindQuota.
type GroupCreateRequest struct {
	Group     Group        `codec:"g"`
	RequestID string       `codec:"r"`
	Now       structs.Time `codec:"now"`
}

// GroupCreate creates a group and returns it.
var GroupCreate = register(432, "volume-group-create", func(tx *state.Txn, r *GroupCreateRequest) (*Group, error) {
	g := &r.Group
	if GetGroup(tx, g.ID) != nil {
		return nil, structs.Errorf(structs.KindConflict, "Group %s exists already.", g.ID)
	}
	if err := checkQuota(tx, g.ProjectID, groupCharge); err != nil {
		return nil, err
	}
	addUsage(tx, g.ProjectID, groupCharge, 1)
	if g.Status, g.CreatedAt = Available, r.Now; g.SnapshotID != "" || g.SourceID != "" {
		return copyGroup(tx, r)
	}
	if GetGroupType(tx, g.TypeID) == nil {
		return nil, NotFound("Group type", g.TypeID)
	}
	for _, t := range g.VolumeTypes {
		if GetType(tx, t) == nil {
			return nil, NotFound("Volume type", t)
		}
	}
	groupTable.Put(tx, g)
	return g, nil
})

// GroupUpdateRequest changes a group. Its volumes change only while it is available and no snapshot
// of it is being taken.
type GroupUpdateRequest struct {
	ID          string             `codec:"id"`
	Name        Text               `codec:"n"`
	Description Text               `codec:"d"`
	Add         []structs.VolumeID `codec:"add,omitempty"`
	Remove      []structs.VolumeID `codec:"rm,omitempty"`
	Status      Status             `codec:"s,omitempty"` // "" keeps it
	Now         structs.Time       `codec:"now"`
}

// GroupUpdate changes a group.
var GroupUpdate = register(433, "volume-group-update", func(tx *state.Txn, r *GroupUpdateRequest) (fsm.None, error) {
	old := GetGroup(tx, r.ID)
	if old == nil {
		return fsm.None{}, NotFound("Group", r.ID)
	}
	g := *old
	r.Name.apply(&g.Name)
	r.Description.apply(&g.Description)
	g.Status = cmp.Or(r.Status, g.Status)
	groupTable.Put(tx, &g)
	if len(r.Add)+len(r.Remove) == 0 {
		return fsm.None{}, nil
	}
	if err := g.Require("change its volumes", Available); err != nil {
		return fsm.None{}, err
	}
	if groupSnapshotTable.First(tx, "taking", g.ID) != nil {
		return fsm.None{}, Invalid("Group", "A snapshot of group %s is being taken. Try again when that has ended.",
			g.ID)
	}
	if err := addMembers(tx, r); err != nil {
		return fsm.None{}, err
	}
	return fsm.None{}, removeMembers(tx, r)
})

func addMembers(tx *state.Txn, r *GroupUpdateRequest) error {
	for _, id := range r.Add {
		v, err := edit(tx, id)
		switch {
		case slices.Contains(r.Remove, id):
			return Invalid("volume", "UUID %s is in both add and remove volume list.", id)
		case err != nil:
			return CannotAdd(id, r.ID)
		case v.GroupID == r.ID:
			continue
		case v.Migration == MigrationRunning:
			return Invalid("volume", "Cannot add volume %s to group %s because it is migrating.", id, r.ID)
		}
		if err := cmp.Or(v.join(tx, r.ID), v.Require("add it to a group", Available, InUse)); err != nil {
			return err
		}
		if v.engineMayMove(tx) {
			route(tx, v, r.Now)
		}
		putVolume(tx, v, r.Now)
	}
	return nil
}

// CannotAdd returns the refusal to add a missing volume to a group.
func CannotAdd(id structs.VolumeID, group string) error {
	return Invalid("volume", "Cannot add volume %s to group %s because volume cannot be found.", id, group)
}

func removeMembers(tx *state.Txn, r *GroupUpdateRequest) error {
	for _, id := range r.Remove {
		v, err := edit(tx, id)
		if err != nil || v.GroupID != r.ID {
			return Invalid("volume", "Cannot remove volume %s from group %s because it is not in the group.", id, r.ID)
		}
		if err := v.Require("remove it from its group", Available, InUse, Error, ErrorDeleting); err != nil {
			return err
		}
		v.GroupID = ""
		putVolume(tx, v, r.Now)
	}
	return nil
}

// GroupDeleteRequest deletes a group that has no snapshots. It must be empty, unless Volumes deletes
// them with it; then they must have no attachments and no snapshots.
type GroupDeleteRequest struct {
	ID        string       `codec:"id"`
	Volumes   bool         `codec:"v,omitempty"`
	RequestID string       `codec:"r"`
	Now       structs.Time `codec:"now"`
}

// GroupDelete deletes a group, which stays until its volumes are gone.
var GroupDelete = register(434, "volume-group-delete", func(tx *state.Txn, r *GroupDeleteRequest) (fsm.None, error) {
	g := GetGroup(tx, r.ID)
	if g == nil {
		return fsm.None{}, NotFound("Group", r.ID)
	}
	members := slices.Collect(GroupVolumes(tx, g.ID))
	switch err := g.Require("delete it", Available, Error); {
	case err != nil && !r.Volumes:
		return fsm.None{}, err
	case groupSnapshotTable.First(tx, "group", g.ID) != nil:
		return fsm.None{}, Invalid("Group", "Group has existing snapshots.")
	case len(members) > 0 && !r.Volumes:
		return fsm.None{}, Invalid("Group", "Group %s still contains volumes. The delete-volumes flag is required to "+
			"delete it.", g.ID)
	}
	setGroupStatus(tx, g, Deleting)
	for _, listed := range members {
		v := GetVolume(tx, listed.ID).Copy()
		if slices.ContainsFunc(v.Jobs, func(j Job) bool { return j.Kind == JobDelete }) {
			continue
		}
		if err := checkUnused(tx, v, false); err != nil {
			return fsm.None{}, err
		}
		beginDelete(tx, v, r.RequestID, r.Now)
		dispatch(tx, v, r.Now)
	}
	settleGroup(tx, g.ID, r.Now)
	return fsm.None{}, nil
})

// settleGroup does what follows for a group from the state of its volumes. It ignores a missing group. It
// may change any of the volumes, and is then called again.
func settleGroup(tx *state.Txn, id string, now structs.Time) {
	if GetGroup(tx, id) == nil {
		return
	}
	for _, s := range slices.Collect(groupSnapshotTable.Scan(tx, "taking", id)) {
		advanceSnapshot(tx, s.ID, now)
	}
	switch g := GetGroup(tx, id); {
	case g.Status == Deleting && volumeTable.First(tx, "group", id) == nil:
		groupTable.Delete(tx, id)
		addUsage(tx, g.ProjectID, groupCharge, -1)
		dropCloneSnapshot(tx, g, now)
	case g.SnapshotID != "" || g.SourceID != "":
		finishCopy(tx, g, now)
	}
}

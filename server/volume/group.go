package volume

import (
	"cmp"
	"context"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// The rules of groups. RuleShowGroupProject hides the project.
var (
	RuleListGroups       = Policy.Define("group:get_all", reader)
	RuleCreateGroup      = Policy.Define("group:create", member)
	RuleShowGroup        = Policy.DefineForTarget("group:get", reader)
	RuleUpdateGroup      = Policy.DefineForTarget("group:update", member)
	RuleDeleteGroup      = Policy.DefineForTarget("group:delete", member)
	RuleResetGroup       = Policy.DefineForTarget("group:reset_status", admin)
	RuleShowGroupProject = Policy.Define("group:group_project_attribute", admin)

	RuleEnableReplication   = Policy.DefineForTarget("group:enable_replication", member)
	RuleDisableReplication  = Policy.DefineForTarget("group:disable_replication", member)
	RuleFailoverReplication = Policy.DefineForTarget("group:failover_replication", member)
	RuleListReplication     = Policy.DefineForTarget("group:list_replication_targets", member)
)

var groupKind = kind[string, volumes.Group]{noun: "Group", get: volumes.GetGroup, all: volumes.Groups,
	ofProject: volumes.ProjectGroups,
	owner: func(_ state.Reader, g *volumes.Group) policy.Target {
		return policy.Target{UserID: g.UserID, ProjectID: g.ProjectID}
	}}

// ShowGroup returns a group.
func (s *Service) ShowGroup(ctx context.Context, caller policy.Caller, id string) (state.Reader, *volumes.Group,
	error) {
	return groupKind.find(ctx, s, caller, id, RuleShowGroup)
}

// ListGroups returns the groups of a scope.
func (s *Service) ListGroups(ctx context.Context, caller policy.Caller, scope Scope) (state.Reader,
	[]*volumes.Group, error) {
	return groupKind.list(ctx, s, caller, RuleListGroups, scope)
}

// GroupSpec describes a new group of the caller's project.
type GroupSpec struct {
	Name, Description *string
	// Type and VolumeTypes are ids or names. With Zone they describe an empty group.
	Type        string
	VolumeTypes []string
	Zone        string
	// SnapshotID is a group snapshot, or SourceID a group, whose volumes are copied.
	SnapshotID, SourceID string
}

// CreateGroup creates a group.
func (s *Service) CreateGroup(ctx context.Context, caller policy.Caller, spec GroupSpec) (*volumes.Group, error) {
	rd, err := s.read(ctx, caller, RuleCreateGroup)
	if err != nil {
		return nil, err
	}
	if caller.ProjectID == "" {
		return nil, errNoProject
	}
	g := volumes.Group{ID: nomadlike.NewUUID(), ProjectID: caller.ProjectID, UserID: caller.UserID, Name: spec.Name,
		Description: spec.Description, Zone: spec.Zone, SnapshotID: spec.SnapshotID, SourceID: spec.SourceID}
	if g.SnapshotID != "" || g.SourceID != "" {
		err = mayCopyGroup(rd, caller, &g)
	} else {
		err = resolveGroupTypes(rd, caller, spec, &g)
	}
	if err != nil {
		return nil, err
	}
	return volumes.GroupCreate.Propose(ctx, s.core, &volumes.GroupCreateRequest{Group: g, RequestID: caller.RequestID,
		Now: now()})
}

func resolveGroupTypes(rd state.Reader, caller policy.Caller, spec GroupSpec, g *volumes.Group) error {
	groupType := volumes.FindGroupType(rd, spec.Type)
	if !seesGroupType(caller, groupType) {
		return volumes.NotFound("Group type", spec.Type)
	}
	g.TypeID = groupType.ID
	for _, ref := range spec.VolumeTypes {
		t, err := typeNamed(rd, caller, ref)
		if err != nil {
			return err
		}
		if err := checkZone(rd, t, spec.Zone); err != nil {
			return err
		}
		if !slices.Contains(g.VolumeTypes, t.ID) {
			g.VolumeTypes = append(g.VolumeTypes, t.ID)
		}
	}
	return nil
}

// mayCopyGroup returns an error unless the caller may create volumes from the source of a new group.
func mayCopyGroup(rd state.Reader, caller policy.Caller, g *volumes.Group) error {
	id := g.SourceID
	if g.SnapshotID != "" {
		snap, err := groupSnapshotKind.in(rd, caller, g.SnapshotID, RuleShowGroupSnapshot)
		if err != nil {
			return err
		}
		id = snap.GroupID
	}
	source, err := groupKind.in(rd, caller, id, RuleShowGroup)
	if err != nil {
		return err
	}
	for _, t := range source.VolumeTypes {
		err = cmp.Or(err, checkMultiattach(caller, volumes.GetType(rd, t)))
	}
	return cmp.Or(caller.Authorize(RuleCreate, caller.Own()), err, checkGroupThawed(rd, id))
}

// checkGroupThawed refuses work on a group that has a volume in a frozen store.
func checkGroupThawed(rd state.Reader, id string) (err error) {
	for v := range volumes.GroupVolumes(rd, id) {
		err = cmp.Or(err, checkThawed(rd, v.ID))
	}
	return err
}

// UpdateGroup changes the name or description of a group, and adds and removes volumes.
func (s *Service) UpdateGroup(ctx context.Context, caller policy.Caller, id string, e volumes.Edit,
	add, remove []structs.VolumeID) error {
	rd, _, err := groupKind.find(ctx, s, caller, id, RuleShowGroup, RuleUpdateGroup)
	if err != nil {
		return err
	}
	for _, v := range add {
		if _, err := volumeKind.in(rd, caller, v); err != nil {
			return volumes.CannotAdd(v, id)
		}
	}
	return propose(ctx, s, volumes.GroupUpdate, &volumes.GroupUpdateRequest{ID: id, Name: e.Name,
		Description: e.Description, Add: add, Remove: remove, Now: now()})
}

// ResetGroup overwrites the status of a group.
func (s *Service) ResetGroup(ctx context.Context, caller policy.Caller, id string, status volumes.Status) error {
	if _, _, err := groupKind.find(ctx, s, caller, id, RuleShowGroup, RuleResetGroup); err != nil {
		return err
	}
	return propose(ctx, s, volumes.GroupUpdate, &volumes.GroupUpdateRequest{ID: id, Status: status, Now: now()})
}

// DeleteGroup deletes a group, which must be empty unless its volumes are deleted with it.
func (s *Service) DeleteGroup(ctx context.Context, caller policy.Caller, id string, withVolumes bool) error {
	rd, _, err := groupKind.find(ctx, s, caller, id, RuleShowGroup, RuleDeleteGroup)
	if err != nil {
		return err
	}
	if err := checkGroupThawed(rd, id); err != nil {
		return err
	}
	return propose(ctx, s, volumes.GroupDelete, &volumes.GroupDeleteRequest{ID: id, Volumes: withVolumes,
		RequestID: caller.RequestID, Now: now()})
}

// Replicate answers an action of replication, whose rule is purpose. No group is replicated, so it is
// KindInvalid for each.
func (s *Service) Replicate(ctx context.Context, caller policy.Caller, purpose *policy.Rule, id string) error {
	if _, _, err := groupKind.find(ctx, s, caller, id, RuleShowGroup, purpose); err != nil {
		return err
	}
	return volumes.Invalid("group type", "Group %s is not a replication group type.", id)
}

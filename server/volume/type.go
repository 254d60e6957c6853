package volume

import (
	"context"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// The rules of types.
var (
	RuleListTypes  = Policy.Define("volume_extension:type_get_all", reader)
	RuleShowType   = Policy.Define("volume_extension:type_get", reader)
	RuleCreateType = Policy.Define("volume_extension:type_create", admin)
	RuleUpdateType = Policy.Define("volume_extension:type_update", admin)
	RuleDeleteType = Policy.Define("volume_extension:type_delete", admin)

	RuleListAccess   = Policy.Define("volume_extension:volume_type_access:get_all_for_type", admin)
	RuleAddAccess    = Policy.Define("volume_extension:volume_type_access:addProjectAccess", admin)
	RuleRemoveAccess = Policy.Define("volume_extension:volume_type_access:removeProjectAccess", admin)

	RuleShowTypeEncryption   = Policy.Define("volume_extension:volume_type_encryption:get", admin)
	RuleCreateTypeEncryption = Policy.Define("volume_extension:volume_type_encryption:create", admin)
	RuleUpdateTypeEncryption = Policy.Define("volume_extension:volume_type_encryption:update", admin)
	RuleDeleteTypeEncryption = Policy.Define("volume_extension:volume_type_encryption:delete", admin)
)

// The rules that hide fields of a type.
var (
	RuleShowTypeSpecs  = Policy.Define("volume_extension:access_types_extra_specs", reader)
	RuleShowTypeQoS    = Policy.Define("volume_extension:access_types_qos_specs_id", admin)
	RuleShowTypeAccess = Policy.Define("volume_extension:volume_type_access", member)
)

func seesType(caller policy.Caller, t *volumes.Type) bool {
	return t != nil && (t.OpenTo(caller.ProjectID) || caller.IsAdmin())
}

// visibleType returns the type with an id or name, or nil if the caller may not use it.
func visibleType(rd state.Reader, caller policy.Caller, ref string) *volumes.Type {
	if t := volumes.FindType(rd, ref); seesType(caller, t) {
		return t
	}
	return nil
}

// typeNamed is visibleType with KindNotFound in place of nil.
func typeNamed(rd state.Reader, caller policy.Caller, ref string) (*volumes.Type, error) {
	if t := visibleType(rd, caller, ref); t != nil {
		return t, nil
	}
	return nil, volumes.NotFound("Volume type with name", ref)
}

// findType returns a type if a rule allows the caller to act on types, and the caller may see it.
func (s *Service) findType(ctx context.Context, caller policy.Caller, rule *policy.Rule,
	id structs.VolumeTypeID) (*volumes.Type, error) {
	rd, err := s.read(ctx, caller, rule)
	if err != nil {
		return nil, err
	}
	if t := volumes.GetType(rd, id); seesType(caller, t) {
		return t, nil
	}
	return nil, volumes.NotFound("Volume type", id)
}

// Type returns a type. Show its extra specs with VisibleSpecs.
func (s *Service) Type(ctx context.Context, caller policy.Caller, id structs.VolumeTypeID) (*volumes.Type, error) {
	return s.findType(ctx, caller, RuleShowType, id)
}

// Types returns the types that the caller may use.
func (s *Service) Types(ctx context.Context, caller policy.Caller) ([]*volumes.Type, error) {
	rd, err := s.read(ctx, caller, RuleListTypes)
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(slices.Collect(volumes.Types(rd)), func(t *volumes.Type) bool {
		return !seesType(caller, t)
	}), nil
}

// CreateType creates a type. c must have a name.
func (s *Service) CreateType(ctx context.Context, caller policy.Caller, c volumes.TypeChanges) (*volumes.Type, error) {
	if err := caller.Authorize(RuleCreateType, caller.Own()); err != nil {
		return nil, err
	}
	if err := checkOwnSpecs(c.ExtraSpecs); err != nil {
		return nil, err
	}
	return volumes.TypeCreate.Propose(ctx, s.core, &volumes.TypeRequest{ID: structs.VolumeTypeID(nomadlike.NewUUID()),
		Changes: c, Now: now()})
}

// UpdateType changes a type, except for its extra specs.
func (s *Service) UpdateType(ctx context.Context, caller policy.Caller, id structs.VolumeTypeID,
	c volumes.TypeChanges) (*volumes.Type, error) {
	c.ExtraSpecs = volumes.MapEdit{}
	return s.updateType(ctx, caller, RuleUpdateType, id, c)
}

func (s *Service) updateType(ctx context.Context, caller policy.Caller, rule *policy.Rule, id structs.VolumeTypeID,
	c volumes.TypeChanges) (*volumes.Type, error) {
	if _, err := s.findType(ctx, caller, rule, id); err != nil {
		return nil, err
	}
	if err := checkOwnSpecs(c.ExtraSpecs); err != nil {
		return nil, err
	}
	return volumes.TypeUpdate.Propose(ctx, s.core, &volumes.TypeRequest{ID: id, Changes: c, Now: now()})
}

// DeleteType deletes a type.
func (s *Service) DeleteType(ctx context.Context, caller policy.Caller, id structs.VolumeTypeID) error {
	if _, err := s.findType(ctx, caller, RuleDeleteType, id); err != nil {
		return err
	}
	return propose(ctx, s, volumes.TypeDelete, &volumes.TypeDeleteRequest{ID: id})
}

// TypeProjects returns the projects that may use a type. A public type is KindNotFound.
func (s *Service) TypeProjects(ctx context.Context, caller policy.Caller,
	id structs.VolumeTypeID) ([]structs.ProjectID, error) {
	t, err := s.findType(ctx, caller, RuleListAccess, id)
	if err != nil {
		return nil, err
	}
	if t.Public {
		return nil, structs.Errorf(structs.KindNotFound, "Access list not available for public volume types.")
	}
	return t.Projects, nil
}

// SetTypeAccess says whether a project may use a type that is not public.
func (s *Service) SetTypeAccess(ctx context.Context, caller policy.Caller, id structs.VolumeTypeID,
	p structs.ProjectID, allowed bool) error {
	rule := RuleRemoveAccess
	if allowed {
		rule = RuleAddAccess
	}
	if _, err := s.findType(ctx, caller, rule, id); err != nil {
		return err
	}
	return propose(ctx, s, volumes.TypeAccess, &volumes.TypeAccessRequest{ID: id, ProjectID: p, Remove: !allowed,
		Now: now()})
}

// TypeEncryption returns the encryption of a type, or nil.
func (s *Service) TypeEncryption(ctx context.Context, caller policy.Caller,
	id structs.VolumeTypeID) (*volumes.Encryption, error) {
	t, err := s.findType(ctx, caller, RuleShowTypeEncryption, id)
	if err != nil {
		return nil, err
	}
	return t.Encryption, nil
}

// CreateTypeEncryption makes the future volumes of a type encrypted, and returns the type.
func (s *Service) CreateTypeEncryption(ctx context.Context, caller policy.Caller, id structs.VolumeTypeID,
	e volumes.Encryption) (*volumes.Type, error) {
	e.ID = nomadlike.NewUUID()
	return s.encryptType(ctx, caller, RuleCreateTypeEncryption, id, &e)
}

// UpdateTypeEncryption changes the fields of a type's encryption that e has, and returns the type.
func (s *Service) UpdateTypeEncryption(ctx context.Context, caller policy.Caller, id structs.VolumeTypeID,
	e volumes.Encryption) (*volumes.Type, error) {
	e.ID = ""
	return s.encryptType(ctx, caller, RuleUpdateTypeEncryption, id, &e)
}

// DeleteTypeEncryption removes the encryption of a type.
func (s *Service) DeleteTypeEncryption(ctx context.Context, caller policy.Caller, id structs.VolumeTypeID) error {
	_, err := s.encryptType(ctx, caller, RuleDeleteTypeEncryption, id, nil)
	return err
}

func (s *Service) encryptType(ctx context.Context, caller policy.Caller, rule *policy.Rule, id structs.VolumeTypeID,
	e *volumes.Encryption) (*volumes.Type, error) {
	if _, err := s.findType(ctx, caller, rule, id); err != nil {
		return nil, err
	}
	return volumes.TypeEncrypt.Propose(ctx, s.core, &volumes.EncryptionRequest{ID: id, Encryption: e, Now: now()})
}

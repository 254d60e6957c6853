package compute

import (
	"context"
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// SeesFlavor reports whether the caller may see and use a flavor: a public one, one that its
// project has access to, or any as an administrator.
func SeesFlavor(caller policy.Caller, f *instances.Flavor) bool {
	return f.Grants(caller.ProjectID) || caller.IsAdmin()
}

// usableFlavor returns a copy of a flavor for an instance. id may be a URL that ends with the id.
func usableFlavor(caller policy.Caller, rd state.Reader, id string) (*instances.Flavor, error) {
	if u, err := url.Parse(id); err == nil {
		id = u.Path[strings.LastIndexByte(u.Path, '/')+1:]
	}
	f := instances.GetFlavor(rd, structs.FlavorID(id))
	if f == nil || !SeesFlavor(caller, f) {
		return nil, invalid("Flavor %s could not be found.", id)
	}
	f = f.Copy()
	f.Projects = nil // instances do not need the access list
	return f, nil
}

// Flavor returns a flavor that the caller may see.
func (s *Service) Flavor(ctx context.Context, caller policy.Caller, id structs.FlavorID) (*instances.Flavor, error) {
	rd, err := s.core.Read(ctx)
	if err != nil {
		return nil, err
	}
	f := instances.GetFlavor(rd, id)
	if f == nil || !SeesFlavor(caller, f) {
		return nil, notFound("Flavor %s could not be found.", id)
	}
	return f, nil
}

// CreateFlavor creates a flavor. It generates the id if that is "" or "auto".
func (s *Service) CreateFlavor(ctx context.Context, caller policy.Caller,
	f instances.Flavor) (*instances.Flavor, error) {
	if err := caller.Authorize(RuleCreateFlavor, caller.Own()); err != nil {
		return nil, err
	}
	if f.ID == "" || f.ID == "auto" {
		f.ID = structs.FlavorID(nomadlike.NewUUID())
	}
	f.CreatedAt = s.Time()
	f.UpdatedAt = f.CreatedAt
	_, err := instances.FlavorCreate.Propose(ctx, s.core, &instances.FlavorCreateRequest{Flavor: f})
	return &f, err
}

// DescribeFlavor changes the description of a flavor; nil removes it. Nothing else of a flavor can
// change, because instances have copies.
func (s *Service) DescribeFlavor(ctx context.Context, caller policy.Caller, id structs.FlavorID,
	description *string) error {
	if err := caller.Authorize(RuleUpdateFlavor, caller.Own()); err != nil {
		return err
	}
	_, err := instances.FlavorCreate.Propose(ctx, s.core, &instances.FlavorCreateRequest{Update: true,
		Flavor: instances.Flavor{ID: id, Description: description, UpdatedAt: s.Time()}})
	return err
}

// DeleteFlavor deletes a flavor. Its instances keep their copies.
func (s *Service) DeleteFlavor(ctx context.Context, caller policy.Caller, id structs.FlavorID) error {
	if err := caller.Authorize(RuleDeleteFlavor, caller.Own()); err != nil {
		return err
	}
	_, err := instances.FlavorDelete.Propose(ctx, s.core, &instances.FlavorDeleteRequest{ID: id})
	return err
}

// AddFlavorAccess lets a project use a flavor. private refuses public flavors, as Nova does from
// microversion 2.7 on.
func (s *Service) AddFlavorAccess(ctx context.Context, caller policy.Caller, id structs.FlavorID,
	project structs.ProjectID, private bool) (*instances.Flavor, error) {
	if err := caller.Authorize(RuleAddFlavorAccess, caller.Own()); err != nil {
		return nil, err
	}
	rd, err := s.core.Read(ctx)
	if err != nil {
		return nil, err
	}
	if identities.GetProject(rd, project) == nil {
		return nil, NoProject(project)
	}
	return instances.FlavorAccessAdd.Propose(ctx, s.core, &instances.FlavorAccessRequest{ID: id, ProjectID: project,
		Private: private, Now: s.Time()})
}

// RemoveFlavorAccess takes a flavor from a project, which may have been deleted.
func (s *Service) RemoveFlavorAccess(ctx context.Context, caller policy.Caller, id structs.FlavorID,
	project structs.ProjectID) (*instances.Flavor, error) {
	if err := caller.Authorize(RuleRemoveFlavorAccess, caller.Own()); err != nil {
		return nil, err
	}
	return instances.FlavorAccessRemove.Propose(ctx, s.core, &instances.FlavorAccessRequest{ID: id,
		ProjectID: project, Now: s.Time()})
}

// SetExtraSpecs adds extra specs to a flavor. check compares them with the specs that Nova knows,
// as it does from microversion 2.86 on.
func (s *Service) SetExtraSpecs(ctx context.Context, caller policy.Caller, rule *policy.Rule, id structs.FlavorID,
	specs map[string]string, check bool) error {
	if err := caller.Authorize(rule, caller.Own()); err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(specs)) { // sorted, so that the same error is returned each time
		if err := checkSpecLength(specs[name]); err != nil {
			return err
		}
		if check {
			if err := CheckExtraSpec(name, specs[name]); err != nil {
				return err
			}
		}
	}
	f, err := s.Flavor(ctx, caller, id)
	if err != nil {
		return err
	}
	_, err = instances.FlavorSpecsSet.Propose(ctx, s.core, &instances.FlavorSpecsSetRequest{ID: f.ID, Specs: specs,
		Now: s.Time()})
	return err
}

// DeleteExtraSpec removes an extra spec from a flavor. A missing one is KindNotFound.
func (s *Service) DeleteExtraSpec(ctx context.Context, caller policy.Caller, id structs.FlavorID, name string) error {
	if err := caller.Authorize(RuleDeleteExtraSpec, caller.Own()); err != nil {
		return err
	}
	_, err := instances.FlavorSpecDelete.Propose(ctx, s.core, &instances.FlavorSpecDeleteRequest{ID: id, Key: name,
		Now: s.Time()})
	return err
}

package placement

import (
	"context"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/providers"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

func standardClass(name string) bool { return slices.Contains(providers.StandardClasses(), name) }

func classExists(st state.Reader, name string) bool {
	return standardClass(name) || providers.HasCustomClass(st, name)
}

func checkClassName(name string) error {
	if !customPattern.MatchString(name) {
		return invalid("JSON does not validate: invalid resource class %q (want CUSTOM_ followed by A-Z, 0-9 and _, "+
			"at most 255 characters)", name)
	}
	return nil
}

// Classes returns the standard resource classes, and then the custom ones.
func (s Service) Classes(ctx context.Context, caller policy.Caller) ([]string, error) {
	st, err := s.read(ctx, caller, RuleListClasses)
	if err != nil {
		return nil, err
	}
	return append(providers.StandardClasses(), providers.CustomClasses(st)...), nil
}

// CheckClass returns KindNotFound unless a resource class exists.
func (s Service) CheckClass(ctx context.Context, caller policy.Caller, name string) error {
	st, err := s.read(ctx, caller, RuleShowClass)
	if err == nil && !classExists(st, name) {
		return notFound("No such resource class %s.", name)
	}
	return err
}

// CreateClass creates a custom resource class. It returns KindConflict if the class exists.
func (s Service) CreateClass(ctx context.Context, caller policy.Caller, name string) error {
	created, err := s.createClass(ctx, caller, RuleCreateClass, name)
	if err == nil && !created {
		return structs.Errorf(structs.KindConflict, "Conflicting resource class already exists: %s", name)
	}
	return err
}

// EnsureClass creates a custom resource class, and reports whether it is new.
func (s Service) EnsureClass(ctx context.Context, caller policy.Caller, name string) (bool, error) {
	return s.createClass(ctx, caller, RuleUpdateClass, name)
}

func (s Service) createClass(ctx context.Context, caller policy.Caller, rule *policy.Rule, name string) (bool, error) {
	if err := authorize(caller, rule); err != nil {
		return false, err
	}
	if err := checkClassName(name); err != nil {
		return false, err
	}
	return providers.CreateClass.Propose(ctx, s.core, &providers.NameRequest{Name: name})
}

// RenameClass renames a custom resource class that no provider has.
func (s Service) RenameClass(ctx context.Context, caller policy.Caller, name, newName string) error {
	if err := authorize(caller, RuleUpdateClass); err != nil {
		return err
	}
	if err := checkClassName(newName); err != nil {
		return err
	}
	if standardClass(name) {
		return invalid("Cannot update standard resource class %s", name)
	}
	_, err := providers.RenameClass.Propose(ctx, s.core, &providers.RenameClassRequest{Name: name, NewName: newName})
	return err
}

// DeleteClass deletes a custom resource class.
func (s Service) DeleteClass(ctx context.Context, caller policy.Caller, name string) error {
	if err := authorize(caller, RuleDeleteClass); err != nil {
		return err
	}
	if standardClass(name) {
		return invalid("Error in delete resource class: Cannot delete standard resource class %s.", name)
	}
	_, err := providers.DeleteClass.Propose(ctx, s.core, &providers.NameRequest{Name: name})
	return err
}

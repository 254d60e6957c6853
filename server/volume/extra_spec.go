package volume

import (
	"context"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// The rules of extra specs.
var (
	RuleListSpecs   = Policy.Define("volume_extension:types_extra_specs:index", reader)
	RuleShowSpec    = Policy.Define("volume_extension:types_extra_specs:show", reader)
	RuleCreateSpecs = Policy.Define("volume_extension:types_extra_specs:create", admin)
	RuleUpdateSpec  = Policy.Define("volume_extension:types_extra_specs:update", admin)
	RuleDeleteSpec  = Policy.Define("volume_extension:types_extra_specs:delete", admin)

	ruleShowAllSpecs = Policy.Define("volume_extension:types_extra_specs:read_sensitive", admin)
)

// publicSpecs are the extra specs that say nothing about stores.
var publicSpecs = []string{volumes.SpecMultiattach, volumes.SpecZones, "replication_enabled"}

// VisibleSpecs returns the extra specs of a type that the caller may see. The result is never nil.
func VisibleSpecs(caller policy.Caller, t *volumes.Type) map[string]string {
	all, specs := caller.Can(ruleShowAllSpecs, caller.Own()), map[string]string{}
	for key, value := range t.ExtraSpecs {
		if all || slices.Contains(publicSpecs, key) {
			specs[key] = value
		}
	}
	return specs
}

// ExtraSpecs returns the visible extra specs of a type.
func (s *Service) ExtraSpecs(ctx context.Context, caller policy.Caller,
	id structs.VolumeTypeID) (map[string]string, error) {
	t, err := s.findType(ctx, caller, RuleListSpecs, id)
	if err != nil {
		return nil, err
	}
	return VisibleSpecs(caller, t), nil
}

// ExtraSpec returns one visible extra spec of a type.
func (s *Service) ExtraSpec(ctx context.Context, caller policy.Caller, id structs.VolumeTypeID,
	key string) (string, error) {
	t, err := s.findType(ctx, caller, RuleShowSpec, id)
	if err != nil {
		return "", err
	}
	value, ok := VisibleSpecs(caller, t)[key]
	if !ok {
		return "", volumes.NotFound("Extra spec", key)
	}
	return value, nil
}

// AddExtraSpecs adds or overwrites extra specs of a type.
func (s *Service) AddExtraSpecs(ctx context.Context, caller policy.Caller, id structs.VolumeTypeID,
	specs map[string]string) error {
	return s.editSpecs(ctx, caller, RuleCreateSpecs, id, volumes.MapEdit{Set: specs})
}

// SetExtraSpec adds or overwrites one extra spec of a type.
func (s *Service) SetExtraSpec(ctx context.Context, caller policy.Caller, id structs.VolumeTypeID,
	key, value string) error {
	return s.editSpecs(ctx, caller, RuleUpdateSpec, id, volumes.MapEdit{Set: map[string]string{key: value}})
}

// DeleteExtraSpec removes an extra spec from a type.
func (s *Service) DeleteExtraSpec(ctx context.Context, caller policy.Caller, id structs.VolumeTypeID,
	key string) error {
	return s.editSpecs(ctx, caller, RuleDeleteSpec, id, volumes.MapEdit{Delete: []string{key}})
}

func (s *Service) editSpecs(ctx context.Context, caller policy.Caller, rule *policy.Rule, id structs.VolumeTypeID,
	e volumes.MapEdit) error {
	_, err := s.updateType(ctx, caller, rule, id, volumes.TypeChanges{ExtraSpecs: e})
	return err
}

// checkOwnSpecs refuses unknown extra specs in Kilonova's scope. A misspelled one would be ignored, and
// leave volumes with one copy.
func checkOwnSpecs(e volumes.MapEdit) error {
	known := []string{volumes.SpecCopies, volumes.SpecDistinctZones, volumes.SpecFollowGuest, volumes.SpecDirect}
	for key := range e.Set {
		if strings.HasPrefix(key, "kilonova:") && !slices.Contains(known, key) {
			return volumes.Invalid("input received", "Unknown extra spec %s (want %s).", key,
				strings.Join(known, " or "))
		}
	}
	return (&volumes.Type{ExtraSpecs: e.Set}).CheckSpeedSpecs() // the command does so only from its format on
}

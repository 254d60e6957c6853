package compute

import (
	"context"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// ReplaceTags sets the tags of an instance and returns them as they are stored.
func (s *Service) ReplaceTags(ctx context.Context, caller policy.Caller, id structs.InstanceID,
	tags []string) ([]string, error) {
	result, err := s.changeTags(ctx, caller, RuleReplaceTags, id, instances.TagsReplace, "update tags", tags...)
	return result.Tags, err
}

// DeleteTags removes all tags of an instance.
func (s *Service) DeleteTags(ctx context.Context, caller policy.Caller, id structs.InstanceID) error {
	_, err := s.changeTags(ctx, caller, RuleDeleteTags, id, instances.TagsReplace, "delete tags")
	return err
}

// AddTag adds a tag to an instance. added is false if the instance has it already.
func (s *Service) AddTag(ctx context.Context, caller policy.Caller, id structs.InstanceID,
	tag string) (added bool, err error) {
	result, err := s.changeTags(ctx, caller, RuleAddTag, id, instances.TagAdd, "update tag", tag)
	return result.Changed, err
}

// DeleteTag removes a tag from an instance. A missing one is KindNotFound.
func (s *Service) DeleteTag(ctx context.Context, caller policy.Caller, id structs.InstanceID, tag string) error {
	_, err := s.changeTags(ctx, caller, RuleDeleteTag, id, instances.TagRemove, "delete tag", tag)
	return err
}

func (s *Service) changeTags(ctx context.Context, caller policy.Caller, rule *policy.Rule, id structs.InstanceID,
	change instances.TagChange, action string, tags ...string) (instances.InstanceTags, error) {
	_, ins, err := s.Instance(ctx, caller, rule, id)
	if err != nil {
		return instances.InstanceTags{}, err
	}
	return commands.InstanceTags.Propose(ctx, s.core, &instances.InstanceTagsRequest{ID: ins.ID, Change: change,
		Tags: tags, Action: action})
}

package network

import (
	"context"
	"slices"
	"unicode/utf8"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

const (
	maxTags      = 50  // of a resource
	maxTagLength = 255 // in characters
)

func (c *collection[ID, T, S]) Tags(ctx context.Context, caller policy.Caller, id ID) ([]string, error) {
	rd, v, err := c.Find(ctx, caller, id)
	if err != nil {
		return nil, err
	}
	if err := caller.Authorize(c.AttributeRule("get", "tags"), c.Target(rd, v)); err != nil {
		return nil, err
	}
	return common(v).Tags, nil
}

func (c *collection[ID, T, S]) ChangeTags(ctx context.Context, caller policy.Caller, action string, id ID,
	change func([]string) ([]string, error)) error {
	_, err := fsm.Retry(ctx, c.core, func(rd state.Reader) (*T, error) {
		old, err := c.find(rd, caller, id)
		if err != nil {
			return nil, err
		}
		if err := caller.Authorize(c.AttributeRule(action, "tags"), c.Target(rd, old)); err != nil {
			return nil, err
		}
		tags, err := change(slices.Clone(common(old).Tags))
		if err != nil {
			return nil, err
		}
		slices.Sort(tags)
		if slices.Equal(tags, common(old).Tags) {
			return old, nil
		}
		if err := CheckTags(tags); err != nil {
			return nil, err
		}
		s := c.kind.spec(old)
		common(c.kind.record(s)).Tags = tags
		return c.kind.update(ctx, s, now())
	})
	return err
}

// CheckTags checks the number of tags and each of them.
func CheckTags(tags []string) error {
	if len(tags) > maxTags {
		return invalidInput("The number of tags exceed the per-resource limit of %d.", maxTags)
	}
	seen := map[string]bool{}
	for _, tag := range tags {
		switch n := utf8.RuneCountInString(tag); {
		case n == 0 || n > maxTagLength:
			return invalidInput("invalid tag %q (want 1 to %d characters)", tag, maxTagLength)
		case seen[tag]:
			return invalidInput("duplicate tag %q", tag)
		}
		seen[tag] = true
	}
	return nil
}

// TagNotFound returns the error for a tag that a resource does not have.
func TagNotFound(tag string) error {
	return notFound(networks.Reason("TagNotFound"), "Tag %s could not be found.", tag)
}

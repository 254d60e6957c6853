package ec2

import (
	"maps"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/ec2s"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// The rules of the actions that no OpenStack route corresponds to.
var (
	ruleRead  = policy.Define("ec2:read", "rule:project_reader_or_admin")
	ruleWrite = policy.Define("ec2:write", "rule:project_member_or_admin")
)

// tag is a tag in a request or an answer. Value is nil only in a request.
type tag struct {
	Key   string  `xml:"key" filter:"tag-key" form:",required"`
	Value *string `xml:"value" filter:"tag-value"`
}

// tagged is embedded in the view of a resource. Hide its filters in a view that is part of another.
type tagged struct {
	Tags []tag `xml:"tagSet>item,omitempty"`
}

type hasTags interface{ tags() []tag }

func (t tagged) tags() []tag { return t.Tags }

// tagsOf returns the tags of an entity.
func (k *kind[T]) tagsOf(c *call, v *T) (t tagged) {
	values := ec2s.TagsOf(c.state(), k.resource(v), c.project)
	for _, key := range slices.Sorted(maps.Keys(values)) {
		t.Tags = append(t.Tags, tag{key, new(values[key])})
	}
	return t
}

var errReservedTag = invalid("Tag keys starting with 'aws:' are reserved for internal use")

func tagValues(tags []tag) (map[string]string, error) {
	values := map[string]string{}
	for _, t := range tags {
		var value string
		if t.Value != nil {
			value = *t.Value
		}
		_, twice := values[t.Key]
		switch {
		case twice:
			return nil, invalid("The tag %q is given twice.", t.Key)
		case ec2s.ReservedKey(t.Key):
			return nil, errReservedTag
		case utf8.RuneCountInString(t.Key) > 128 || utf8.RuneCountInString(value) > 256:
			return nil, invalid("The key of a tag has at most 128 characters, and its value 256.")
		}
		values[t.Key] = value
	}
	return values, nil
}

// tagSpecifications is the type of the parameter TagSpecification.
type tagSpecifications []struct {
	ResourceType string `form:",required"`
	Tag          []tag
}

// check refuses tags for other types of resource than those that the action creates.
func (specs tagSpecifications) check(resourceTypes ...string) error {
	for _, s := range specs {
		if !slices.Contains(resourceTypes, s.ResourceType) {
			return invalid("'%s' is not a valid taggable resource type for this operation.", s.ResourceType)
		}
	}
	return nil
}

func (specs tagSpecifications) of(resourceType string) (tags []tag) {
	for _, s := range specs {
		if s.ResourceType == resourceType {
			tags = append(tags, s.Tag...)
		}
	}
	return tags
}

// name returns the tag Name, which the action gives a new resource as its name, or "".
func (specs tagSpecifications) name(resourceType string) string {
	values, _ := tagValues(specs.of(resourceType)) // created returns the error
	return values["Name"]
}

// created tags a new entity, and returns its id in the form that create wants. others are the further types of
// resource that the action creates.
func (k *kind[T]) created(c *call, v *T, specs tagSpecifications, others ...string) ([]string, error) {
	if err := specs.check(append(others, k.resourceType)...); err != nil {
		return nil, err
	}
	values, err := tagValues(specs.of(k.resourceType))
	if err == nil && len(values) > 0 {
		_, err = ec2s.Tag.Propose(c.ctx, c.Core, &ec2s.TagRequest{Resource: k.resource(v), ProjectID: c.project,
			Set: values})
	}
	return []string{k.id(v)}, err
}

// tag sets tags, or removes them: those in remove, or all if set and remove are nil. A tag in remove with a value
// is removed only if it has that value.
func (k *kind[T]) tag(c *call, id string, set map[string]string, remove []tag) error {
	v, err := k.find(c, id)
	if err != nil {
		return err
	}
	if k.tagRule != nil {
		if err := c.caller.Authorize(k.tagRule, c.caller.Own()); err != nil {
			return err
		}
	}
	req := &ec2s.TagRequest{Resource: k.resource(v), ProjectID: c.project, Set: set}
	for _, old := range k.tagsOf(c, v).Tags {
		named := slices.ContainsFunc(remove, func(t tag) bool {
			return t.Key == old.Key && (t.Value == nil || *t.Value == *old.Value)
		})
		switch reserved := ec2s.ReservedKey(old.Key); {
		case reserved && named:
			return errReservedTag
		case named || (!reserved && set == nil && remove == nil):
			req.Remove = append(req.Remove, old.Key)
		}
	}
	if _, err := ec2s.Tag.Propose(c.ctx, c.Core, req); err != nil || set["Name"] == "" || k.rename == nil {
		return err
	}
	return k.rename(c, v, set["Name"])
}

type tagView struct {
	ResourceID   string `xml:"resourceId" filter:"resource-id"`
	ResourceType string `xml:"resourceType" filter:"resource-type"`
	Key          string `xml:"key" filter:"key,tag-key"`
	Value        string `xml:"value" filter:"value,tag-value"`
}

func (v tagView) tags() []tag { return []tag{{v.Key, &v.Value}} }

func (k *kind[T]) allTags(c *call) (all []tagView) {
	for _, v := range k.list(c) {
		for _, t := range k.tagsOf(c, v).Tags {
			all = append(all, tagView{k.id(v), k.resourceType, t.Key, *t.Value})
		}
	}
	return all
}

type tagsInput struct {
	ResourceID []string `form:",required"`
	Tag        []tag
}

func (in *tagsInput) apply(c *call, set map[string]string, remove []tag) (done, error) {
	for _, id := range slices.Compact(slices.Sorted(slices.Values(in.ResourceID))) {
		k := kinds[id[:max(0, strings.LastIndexByte(id, '-'))]]
		if k == nil {
			return done{}, refuse("InvalidID", "The ID '%s' is not valid", id)
		}
		if err := k.tag(c, id, set, remove); err != nil {
			return done{}, err
		}
	}
	return result(nil)
}

func init() {
	write("CreateTags", ruleWrite, func(c *call, in *tagsInput) (done, error) {
		values, err := tagValues(in.Tag)
		if err != nil {
			return done{}, err
		}
		if len(values) == 0 {
			return done{}, missing("Tag")
		}
		return in.apply(c, values, nil)
	}).differs("`Name` also sets the name that the OpenStack APIs show.")
	write("DeleteTags", ruleWrite, func(c *call, in *tagsInput) (done, error) { return in.apply(c, nil, in.Tag) })
	type answer struct {
		Tags []tagView `xml:"tagSet>item"`
		paged
	}
	read("DescribeTags", ruleRead, func(c *call, in *listing) (out answer, err error) {
		var all []tagView
		for _, k := range kinds { // order-free: page sorts them
			all = append(all, k.allTags(c)...)
		}
		out.Tags, out.paged, err = page(*in, all, func(v tagView) string { return v.ResourceID + " " + v.Key },
			func(v tagView) tagView { return v })
		return out, err
	})
}

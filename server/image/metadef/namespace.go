package metadef

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/metadefs"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// Query selects namespaces.
type Query struct {
	Page
	Visibility    string   // "" is any
	ResourceTypes []string // a namespace must be associated with one of them; nil is any
}

func (q *Query) matches(n *metadefs.Namespace) bool {
	if q.Visibility != "" && q.Visibility != Visibility(n) {
		return false
	}
	return q.ResourceTypes == nil || slices.ContainsFunc(n.Associations, func(a metadefs.Association) bool {
		return slices.Contains(q.ResourceTypes, a.Name)
	})
}

// Namespaces returns a page of the namespaces that the caller may see.
func (s *Service) Namespaces(ctx context.Context, c policy.Caller, q Query) ([]*metadefs.Namespace, error) {
	if err := authorize(c, c.Own(), RuleNamespaces, RuleResourceTypes); err != nil {
		return nil, err
	}
	compare, err := namespaceOrder(q.SortKey)
	if err != nil {
		return nil, err
	}
	rd, err := s.core.Read(ctx)
	if err != nil {
		return nil, err
	}
	var marker *metadefs.Namespace
	if q.Marker != "" {
		if marker, err = find(rd, c, q.Marker, RuleNamespace); err != nil {
			return nil, err
		}
	}
	all := state.Where(metadefs.Namespaces(rd), func(n *metadefs.Namespace) bool {
		return q.matches(n) && visible(c, n) && c.Can(RuleNamespace, target(n))
	})
	return cut(all, q.Page, marker, func(a, b *metadefs.Namespace) int {
		return cmp.Or(compare(a, b), breakTies(&a.Entry, &b.Entry))
	}), nil
}

func namespaceOrder(key string) (func(a, b *metadefs.Namespace) int, error) {
	var text func(*metadefs.Namespace) string
	switch key {
	case "display_name":
		text = func(n *metadefs.Namespace) string { return n.DisplayName }
	case "description":
		text = func(n *metadefs.Namespace) string { return n.Description }
	case "owner":
		text = func(n *metadefs.Namespace) string { return string(n.Owner) }
	case "protected":
		text = func(n *metadefs.Namespace) string { return strconv.FormatBool(n.Protected) }
	case "visibility":
		text = Visibility
	default:
		compare, err := entryOrder(key)
		return func(a, b *metadefs.Namespace) int { return compare(&a.Entry, &b.Entry) }, err
	}
	return func(a, b *metadefs.Namespace) int { return strings.Compare(text(a), text(b)) }, nil
}

// Namespace returns a namespace with its definitions. If it is associated with resourceType, the
// names of the properties have the prefix of that association.
func (s *Service) Namespace(ctx context.Context, c policy.Caller, name, resourceType string) (*metadefs.Namespace,
	error) {
	n, err := s.read(ctx, c, name, RuleNamespace, RuleResourceTypes, RuleObjects, RuleProperties, RuleTags)
	if err != nil {
		return nil, err
	}
	a, err := associations.find(n, resourceType)
	if err != nil {
		return n, nil // as in Glance, another resource type has no prefix
	}
	out := *n
	out.Properties, out.Objects = withPrefix(a.Prefix, n.Properties), slices.Clone(n.Objects)
	for i := range out.Objects {
		o := &out.Objects[i]
		o.Properties, o.Required = withPrefix(a.Prefix, o.Properties), slices.Clone(o.Required)
		for j := range o.Required {
			o.Required[j] = a.Prefix + o.Required[j]
		}
	}
	return &out, nil
}

func withPrefix(prefix string, list []metadefs.Property) []metadefs.Property {
	list = slices.Clone(list)
	for i := range list {
		list[i].Name = prefix + list[i].Name
	}
	return list
}

// CreateNamespace stores a new namespace with all of its definitions, whose times it sets. The
// default owner is the caller's project.
func (s *Service) CreateNamespace(ctx context.Context, c policy.Caller, n metadefs.Namespace) (*metadefs.Namespace,
	error) {
	t := now()
	n.CreatedAt, n.UpdatedAt, n.Owner = t, t, cmp.Or(n.Owner, c.ProjectID)
	rules := slices.Concat([]*policy.Rule{RuleAddNamespace}, associations.prepare(&n), objects.prepare(&n),
		properties.prepare(&n), tags.prepare(&n))
	if err := authorize(c, c.Own(), rules...); err != nil {
		return nil, err
	}
	return s.write(ctx, &metadefs.NamespaceWriteRequest{Namespace: n})
}

// UpdateNamespace replaces the name and the attributes of a namespace, and keeps its definitions.
// The default owner is the caller's project.
func (s *Service) UpdateNamespace(ctx context.Context, c policy.Caller, name string,
	to metadefs.Namespace) (*metadefs.Namespace, error) {
	return s.change(ctx, c, name, func(n *metadefs.Namespace) error {
		n.Name, n.DisplayName, n.Description = to.Name, to.DisplayName, to.Description
		n.Public, n.Protected, n.Owner = to.Public, to.Protected, cmp.Or(to.Owner, c.ProjectID)
		n.UpdatedAt = now()
		return nil
	}, RuleModifyNamespace)
}

// DeleteNamespace removes a namespace that is not protected, with its definitions.
func (s *Service) DeleteNamespace(ctx context.Context, c policy.Caller, name string) error {
	_, err := fsm.Retry(ctx, s.core, func(rd state.Reader) (fsm.None, error) {
		n, err := find(rd, c, name, RuleDeleteNamespace)
		if err != nil {
			return fsm.None{}, err
		}
		if n.Protected {
			return fsm.None{}, errProtected("namespace", name)
		}
		return metadefs.NamespaceDelete.Propose(ctx, s.core, &metadefs.NamespaceDeleteRequest{
			Name: name, Index: n.ModifyIndex})
	})
	return err
}

// ResourceTypes returns all resource types by name.
func (s *Service) ResourceTypes(ctx context.Context, c policy.Caller) ([]*metadefs.ResourceType, error) {
	if err := c.Authorize(RuleResourceTypes, c.Own()); err != nil {
		return nil, err
	}
	rd, err := s.core.Read(ctx)
	if err != nil {
		return nil, err
	}
	return slices.Collect(metadefs.ResourceTypes(rd)), nil
}

package metadef

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/metadefs"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// kindRules are the policy rules for one kind of definition.
type kindRules struct{ List, Show, Add, Modify, Delete, DeleteAll *policy.Rule }

// kind describes one of the four lists of a namespace.
type kind[T any] struct {
	kindRules
	noun               string
	missing, duplicate string // messages, with %s for the name and for the namespace
	ignoreCase         bool
	filtered           bool // a list is empty for a caller whom the rule Show refuses
	list               func(*metadefs.Namespace) *[]T
	entry              func(*T) *metadefs.Entry
}

var (
	associations = &kind[metadefs.Association]{
		kindRules: kindRules{List: RuleResourceTypes, Show: RuleResourceType, Add: RuleAddAssociation,
			Delete: RuleDeleteAssociation},
		noun: "resource-type-association", filtered: true,
		missing: "The metadata definition resource-type association of resource-type=%s to namespace=%s, " +
			"was not found.",
		duplicate: "The metadata definition resource-type association of resource-type=%s to namespace=%s " +
			"already exists.",
		list:  func(n *metadefs.Namespace) *[]metadefs.Association { return &n.Associations },
		entry: func(a *metadefs.Association) *metadefs.Entry { return &a.Entry },
	}
	properties = &kind[metadefs.Property]{
		kindRules: kindRules{RuleProperties, RuleProperty, RuleAddProperty, RuleModifyProperty, RuleDeleteProperty,
			RuleDeleteNamespace},
		noun:      "property",
		missing:   "The metadata definition property with name=%s was not found in namespace=%s.",
		duplicate: "A metadata definition property with name=%s already exists in namespace=%s.",
		list:      func(n *metadefs.Namespace) *[]metadefs.Property { return &n.Properties },
		entry:     func(p *metadefs.Property) *metadefs.Entry { return &p.Entry },
	}
	objects = &kind[metadefs.Object]{
		kindRules: kindRules{RuleObjects, RuleObject, RuleAddObject, RuleModifyObject, RuleDeleteObject,
			RuleDeleteNamespace},
		noun: "object", filtered: true,
		missing:   "The metadata definition object with name=%s was not found in namespace=%s.",
		duplicate: "A metadata definition object with name=%s already exists in namespace=%s.",
		list:      func(n *metadefs.Namespace) *[]metadefs.Object { return &n.Objects },
		entry:     func(o *metadefs.Object) *metadefs.Entry { return &o.Entry },
	}
	tags = &kind[metadefs.Entry]{
		kindRules: kindRules{RuleTags, RuleTag, RuleAddTag, RuleModifyTag, RuleDeleteTag, RuleDeleteTags},
		noun:      "tag", ignoreCase: true,
		missing: "The metadata definition tag with name=%s was not found in namespace=%s.",
		duplicate: "A metadata tag with name=%s already exists in namespace=%s. (Please note that metadata tag " +
			"names are case insensitive).",
		list:  func(n *metadefs.Namespace) *[]metadefs.Entry { return &n.Tags },
		entry: func(e *metadefs.Entry) *metadefs.Entry { return e },
	}
)

// key returns the form of a name that is unique in its list.
func (k *kind[T]) key(name string) string {
	if k.ignoreCase {
		return strings.ToLower(name)
	}
	return name
}

// index returns the position of a definition in its list.
func (k *kind[T]) index(n *metadefs.Namespace, name string) (int, error) {
	list, key := *k.list(n), k.key(name)
	for i := range list {
		if k.key(k.entry(&list[i]).Name) == key {
			return i, nil
		}
	}
	return 0, structs.Errorf(structs.KindNotFound, k.missing, name, n.Name)
}

func (k *kind[T]) find(n *metadefs.Namespace, name string) (*T, error) {
	i, err := k.index(n, name)
	if err != nil {
		return nil, err
	}
	return &(*k.list(n))[i], nil
}

// check returns an error if a name in the list is invalid or occurs twice.
func (k *kind[T]) check(n *metadefs.Namespace) error {
	list, seen := *k.list(n), map[string]bool{}
	for i := range list {
		name := k.entry(&list[i]).Name
		if err := checkName(k.noun, name); err != nil {
			return err
		}
		if seen[k.key(name)] {
			return structs.Errorf(structs.KindConflict, k.duplicate, name, n.Name)
		}
		seen[k.key(name)] = true
	}
	return nil
}

// prepare gives the definitions of a new namespace its time, and returns the rules for adding them.
func (k *kind[T]) prepare(n *metadefs.Namespace) []*policy.Rule {
	list := *k.list(n)
	if len(list) == 0 {
		return nil
	}
	for i := range list {
		e := k.entry(&list[i])
		e.CreatedAt, e.UpdatedAt = n.CreatedAt, n.CreatedAt
	}
	return []*policy.Rule{k.Add}
}

// Definitions manages one kind of definition in all namespaces. It is an interface, so that only this package
// compiles its methods.
type Definitions[T any] interface {
	// List returns the definitions of a namespace in the order of their creation.
	List(ctx context.Context, c policy.Caller, namespace string) ([]T, error)
	// Show returns a definition.
	Show(ctx context.Context, c policy.Caller, namespace, name string) (*T, error)
	// Add adds a definition to a namespace and returns it with its times.
	Add(ctx context.Context, c policy.Caller, namespace string, v T) (*T, error)
	// Update replaces a definition by v, which may have another name.
	Update(ctx context.Context, c policy.Caller, namespace, name string, v T) (*T, error)
	// Delete removes a definition from a namespace that is not protected.
	Delete(ctx context.Context, c policy.Caller, namespace, name string) error
	// DeleteAll removes all definitions of the kind from a namespace that is not protected. As in Glance, the caller
	// must also be allowed to delete the namespace.
	DeleteAll(ctx context.Context, c policy.Caller, namespace string) error
}

type definitions[T any] struct {
	service *Service
	kind    *kind[T]
}

// Associations returns the associations with resource types. They have no Update and no DeleteAll.
func (s *Service) Associations() Definitions[metadefs.Association] {
	return &definitions[metadefs.Association]{s, associations}
}

// Properties returns the properties that are not part of an object.
func (s *Service) Properties() Definitions[metadefs.Property] {
	return &definitions[metadefs.Property]{s, properties}
}

// Objects returns the objects.
func (s *Service) Objects() Definitions[metadefs.Object] {
	return &definitions[metadefs.Object]{s, objects}
}

// Tags returns the tags.
func (s *Service) Tags() Definitions[metadefs.Entry] { return &definitions[metadefs.Entry]{s, tags} }

func (d *definitions[T]) List(ctx context.Context, c policy.Caller, namespace string) ([]T, error) {
	n, err := d.service.read(ctx, c, namespace, d.kind.List)
	if err != nil || d.kind.filtered && !c.Can(d.kind.Show, target(n)) {
		return nil, err
	}
	return *d.kind.list(n), nil
}

func (d *definitions[T]) Show(ctx context.Context, c policy.Caller, namespace, name string) (*T, error) {
	n, err := d.service.read(ctx, c, namespace, d.kind.Show)
	if err != nil {
		return nil, err
	}
	return d.kind.find(n, name)
}

func (d *definitions[T]) Add(ctx context.Context, c policy.Caller, namespace string, v T) (*T, error) {
	e, t := d.kind.entry(&v), now()
	e.CreatedAt, e.UpdatedAt = t, t
	_, err := d.service.change(ctx, c, namespace, func(n *metadefs.Namespace) error {
		list := d.kind.list(n)
		*list = append(*list, v)
		return nil
	}, d.kind.Add)
	return &v, err
}

func (d *definitions[T]) Update(ctx context.Context, c policy.Caller, namespace, name string, v T) (*T, error) {
	_, err := d.service.change(ctx, c, namespace, func(n *metadefs.Namespace) error {
		old, err := d.kind.find(n, name)
		if err != nil {
			return err
		}
		e := d.kind.entry(&v)
		e.CreatedAt, e.UpdatedAt = d.kind.entry(old).CreatedAt, now()
		*old = v
		return nil
	}, d.kind.Modify)
	return &v, err
}

func (d *definitions[T]) Delete(ctx context.Context, c policy.Caller, namespace, name string) error {
	_, err := d.service.change(ctx, c, namespace, func(n *metadefs.Namespace) error {
		i, err := d.kind.index(n, name)
		if err != nil {
			return err
		}
		if n.Protected {
			return errProtected(d.kind.noun, name)
		}
		list := d.kind.list(n)
		*list = slices.Delete(*list, i, i+1)
		return nil
	}, d.kind.Delete)
	return err
}

func (d *definitions[T]) DeleteAll(ctx context.Context, c policy.Caller, namespace string) error {
	_, err := d.service.change(ctx, c, namespace, func(n *metadefs.Namespace) error {
		if n.Protected {
			return errProtected("namespace", namespace)
		}
		*d.kind.list(n) = nil
		return nil
	}, RuleDeleteNamespace, d.kind.DeleteAll)
	return err
}

// PropertyFor returns a property by the name that it has on a resource type, which begins with the
// prefix of the association.
func (s *Service) PropertyFor(ctx context.Context, c policy.Caller, namespace, name,
	resourceType string) (*metadefs.Property, error) {
	n, err := s.read(ctx, c, namespace, RuleProperty, RuleResourceType)
	if err != nil {
		return nil, err
	}
	a, err := associations.find(n, resourceType)
	if err != nil {
		return nil, err
	}
	plain, ok := strings.CutPrefix(name, a.Prefix)
	if !ok || a.Prefix == "" {
		return nil, structs.Errorf(structs.KindNotFound,
			"Property %s does not start with the expected resource type association prefix of '%s'.", name, a.Prefix)
	}
	return properties.find(n, plain)
}

// TagPage returns a page of the tags of a namespace.
func (s *Service) TagPage(ctx context.Context, c policy.Caller, namespace string, p Page) ([]metadefs.Entry, error) {
	n, err := s.read(ctx, c, namespace, RuleTags)
	if err != nil {
		return nil, err
	}
	compare, err := entryOrder(p.SortKey)
	if err != nil {
		return nil, err
	}
	marker := new(metadefs.Entry)
	if p.Marker != "" {
		if marker, err = tags.find(n, p.Marker); err != nil {
			return nil, err
		}
	}
	return cut(slices.Values(n.Tags), p, *marker, func(a, b metadefs.Entry) int {
		return cmp.Or(compare(&a, &b), breakTies(&a, &b))
	}), nil
}

// SetTags replaces the tags of a namespace, or adds to them if keep is set. As in Glance, an empty
// list changes nothing, and protection does not prevent the replacement.
func (s *Service) SetTags(ctx context.Context, c policy.Caller, namespace string, list []metadefs.Entry,
	keep bool) error {
	_, err := s.change(ctx, c, namespace, func(n *metadefs.Namespace) error {
		if !keep && len(list) > 0 {
			n.Tags = nil
		}
		t := now()
		for _, tag := range list {
			n.Tags = append(n.Tags, metadefs.Entry{Name: tag.Name, CreatedAt: t, UpdatedAt: t})
		}
		return nil
	}, RuleAddTags)
	return err
}

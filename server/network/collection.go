package network

import (
	"context"
	"iter"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// kind has what differs between the kinds of resources. T is the stored record. S is what a request
// says of it, and contains a T.
type kind[ID ~string, T, S any] struct {
	name  string // in policy rules: "network" as in create_network
	quota string // "" is none

	get   func(state.Reader, ID) *T
	all   func(state.Reader) iter.Seq[*T]
	owned func(state.Reader, structs.ProjectID) iter.Seq[*T]
	// from iterates over the resources of a project, or of all for "", from an id on. It may be nil.
	from func(state.Reader, structs.ProjectID, ID) iter.Seq[*T]
	// foreign iterates over the resources of other projects that a project may see. nil: none.
	foreign func(state.Reader, structs.ProjectID) iter.Seq[*T]
	// indexes are tried in order, so the most selective one comes first.
	indexes []index[T]
	// search, if set, is tried after indexes when a list covers all projects. It returns the candidates for
	// some filters, or nil if it cannot use any of them.
	search  func(rd state.Reader, equal map[string][]string) iter.Seq[*T]
	missing func(ID) error
	// deleted selects the records that stay for a while after their deletion. nil: none.
	deleted func(*T) bool

	id     func(*T) *ID
	record func(*S) *T
	spec   func(*T) *S // of an update, before its changes
	// object has the attributes of a resource in policy rules besides the project. nil: none.
	object func(state.Reader, *T) policy.Object

	// parent checks that the caller may see what a new resource is a part of. nil: nothing.
	parent func(state.Reader, policy.Caller, *T) error
	// check completes and validates the request. old is nil for a new resource.
	check func(state.Reader, policy.Caller, *T, *S, Given) error
	// borrows, unless nil, returns the shared objects that a resource needs. See borrowedIn.
	borrows func(state.Reader, *T) networks.Borrowed
	// inUse, unless nil, returns why the caller cannot delete a resource now.
	inUse  func(state.Reader, policy.Caller, *T) error
	create func(context.Context, []S, structs.Time) ([]*T, error)
	update func(context.Context, *S, structs.Time) (*T, error)
	remove func(ctx context.Context, caller policy.Caller, id ID, ifIndex uint64) error
}

// Given has the names of the attributes that a request sets to other values than their defaults,
// because an attribute may have a policy rule of its own. Parts of an attribute are named like
// fixed_ips:subnet_id.
type Given []string

// Has reports whether the request sets an attribute.
func (g Given) Has(name string) bool { return slices.Contains(g, name) }

// Collection is all resources of one kind. T is the stored record, and S describes a resource to be created or
// changed. It is an interface, because Go would compile the methods of a struct again for each kind, in each package
// that imports this one.
type Collection[ID ~string, T, S any] interface {
	// Kind returns the name of the resources in policy rules, such as security_group.
	Kind() string
	// ID returns the id of a resource.
	ID(*T) ID
	// Record returns the part of a description that is stored.
	Record(*S) *T
	// Missing returns the error for a resource that does not exist, or that the caller may not see.
	Missing(ID) error
	// Target describes a resource to the policy.
	Target(state.Reader, *T) policy.Target
	// AttributeRule returns the rule of an action on an attribute, or nil if the attribute has none of its own.
	AttributeRule(action, attribute string) *policy.Rule

	// Find returns a resource that the caller may see, and the state that it was read from.
	Find(context.Context, policy.Caller, ID) (state.Reader, *T, error)
	// Shows reports whether the caller may see a resource, which need not be in the state any more.
	Shows(state.Reader, policy.Caller, *T) bool
	// List returns the resources that the caller may see and that match, without an order, and the state that they
	// were read from.
	List(context.Context, policy.Caller, Query[T]) (state.Reader, []*T, error)
	// Create creates all the resources or none. As in Neutron, it checks the quota before the policy.
	Create(context.Context, policy.Caller, []Creation[S]) ([]*T, error)
	// CreateOne is Create for one resource.
	CreateOne(ctx context.Context, caller policy.Caller, spec S, given ...string) (*T, error)
	// Allow completes and checks a resource that a command of another service creates. It needs its project.
	Allow(rd state.Reader, caller policy.Caller, spec *S, given ...string) error
	// Update changes a resource and returns it.
	Update(context.Context, policy.Caller, ID, Change[S]) (*T, error)
	// Delete deletes a resource. revision is the one that it must have; nil is any.
	Delete(ctx context.Context, caller policy.Caller, id ID, revision *int64) error

	// Tags returns the tags of a resource.
	Tags(context.Context, policy.Caller, ID) ([]string, error)
	// ChangeTags replaces the tags of a resource by those that change returns. action is create, update or delete, and
	// selects the policy rule. change gets its own copy, and is called again if the resource was changed meanwhile.
	ChangeTags(ctx context.Context, caller policy.Caller, action string, id ID,
		change func([]string) ([]string, error)) error

	details() *kind[ID, T, S]
	find(state.Reader, policy.Caller, ID) (*T, error)
	authorize(rd state.Reader, caller policy.Caller, action string, v *T, given Given) error
	createImplied(context.Context, policy.Caller, S) (*T, error)
}

type collection[ID ~string, T, S any] struct {
	core nomadlike.Core
	kind kind[ID, T, S]
}

func newCollection[ID ~string, T, S any](core nomadlike.Core, k kind[ID, T, S]) Collection[ID, T, S] {
	return &collection[ID, T, S]{core, k}
}

func (c *collection[ID, T, S]) details() *kind[ID, T, S] { return &c.kind }

func (c *collection[ID, T, S]) Kind() string { return c.kind.name }

func (c *collection[ID, T, S]) ID(v *T) ID { return *c.kind.id(v) }

func (c *collection[ID, T, S]) Record(s *S) *T { return c.kind.record(s) }

func (c *collection[ID, T, S]) Missing(id ID) error { return c.kind.missing(id) }

// common returns the attributes that all kinds share.
func common[T any](v *T) *networks.Resource {
	return any(v).(interface{ GetResource() *networks.Resource }).GetResource()
}

func (c *collection[ID, T, S]) Target(rd state.Reader, v *T) policy.Target {
	t := policy.Target{ProjectID: common(v).ProjectID}
	if c.kind.object != nil {
		t.Object = c.kind.object(rd, v)
	}
	return t
}

func (c *collection[ID, T, S]) Find(ctx context.Context, caller policy.Caller, id ID) (state.Reader, *T, error) {
	rd, err := c.core.Read(ctx)
	if err != nil {
		return nil, nil, err
	}
	v, err := c.find(rd, caller, id)
	return rd, v, err
}

func (c *collection[ID, T, S]) find(rd state.Reader, caller policy.Caller, id ID) (*T, error) {
	v := c.kind.get(rd, id)
	if !c.exists(v) || caller.Authorize(c.rule("get"), c.Target(rd, v)) != nil {
		return nil, c.kind.missing(id)
	}
	return v, nil
}

func (c *collection[ID, T, S]) Shows(rd state.Reader, caller policy.Caller, v *T) bool {
	return c.exists(v) && caller.Can(c.rule("get"), c.Target(rd, v))
}

func (c *collection[ID, T, S]) exists(v *T) bool {
	return v != nil && (c.kind.deleted == nil || !c.kind.deleted(v))
}

// rule returns the rule of an action on the resources.
func (c *collection[ID, T, S]) rule(action string) *policy.Rule { return rules[action+"_"+c.kind.name] }

func (c *collection[ID, T, S]) AttributeRule(action, attribute string) *policy.Rule {
	return rules[action+"_"+c.kind.name+":"+attribute]
}

// index finds resources by the value of an attribute of the API. It may return one twice.
type index[T any] struct {
	attribute string
	find      func(state.Reader, string) iter.Seq[*T]
}

// Query selects resources of a list.
type Query[T any] struct {
	// Equal has attributes of the API with the values that they may have. List uses it to find an
	// index; Match has to check it all the same.
	Equal map[string][]string
	Match func(state.Reader, *T) bool // nil matches all
	// Limit, unless 0, says that the caller needs only that many resources: those with the lowest ids
	// above After. List may return others, too.
	Limit int
	After string
}

func (c *collection[ID, T, S]) List(ctx context.Context, caller policy.Caller, q Query[T]) (state.Reader, []*T, error) {
	rd, err := c.core.Read(ctx)
	if err != nil {
		return nil, nil, err
	}
	rule := c.rule("get")
	// the rule applies to each resource; this marks it as checked if there is none
	_ = caller.Authorize(rule, caller.Own())
	var found []*T
	all, sorted := c.indexed(rd, caller, q.Equal), false
	if all == nil {
		all = c.byID(rd, caller, q)
		sorted = all != nil
	}
	if all == nil {
		all = c.candidates(rd, caller, q.Equal)
	}
	for v := range state.Until(ctx, all) {
		if c.exists(v) && (q.Match == nil || q.Match(rd, v)) && caller.Can(rule, c.Target(rd, v)) {
			found = append(found, v)
		}
		if sorted && len(found) == q.Limit {
			break
		}
	}
	return rd, found, state.Interrupted(ctx)
}

// indexed returns the candidates of a query from an index, or nil if no index applies.
func (c *collection[ID, T, S]) indexed(rd state.Reader, caller policy.Caller, equal map[string][]string) iter.Seq[*T] {
	if values, ok := equal["id"]; ok {
		return each(values, func(id string) iter.Seq[*T] { return one(c.kind.get(rd, ID(id))) }, c.ID)
	}
	for _, x := range c.kind.indexes {
		if values, ok := equal[x.attribute]; ok && !slices.Contains(values, "") { // indexes have no empty values
			return each(values, func(v string) iter.Seq[*T] { return x.find(rd, v) }, c.ID)
		}
	}
	if c.kind.search == nil || equal["project_id"] != nil || !anyProject(caller) {
		return nil
	}
	return c.kind.search(rd, equal)
}

// byID returns the candidates of a query with a limit in the order of their ids. It returns nil if no
// index has that order.
func (c *collection[ID, T, S]) byID(rd state.Reader, caller policy.Caller, q Query[T]) iter.Seq[*T] {
	if q.Limit == 0 || c.kind.from == nil {
		return nil
	}
	var project structs.ProjectID
	if projects := q.Equal["project_id"]; len(projects) == 1 && projects[0] != "" {
		project = structs.ProjectID(projects[0])
	} else if len(projects) > 0 || !anyProject(caller) {
		return nil
	}
	return state.Where(c.kind.from(rd, project, ID(q.After)), func(v *T) bool { return c.ID(v) != ID(q.After) })
}

// candidates iterates over the resources that a list without an index can have. As in Neutron, callers
// who are neither administrators nor services get only what their project owns or may see of others,
// whatever the policy file says.
func (c *collection[ID, T, S]) candidates(rd state.Reader, caller policy.Caller,
	equal map[string][]string) iter.Seq[*T] {
	if values, ok := equal["project_id"]; ok {
		return each(values, func(p string) iter.Seq[*T] { return c.kind.owned(rd, structs.ProjectID(p)) }, c.ID)
	}
	if anyProject(caller) {
		return c.kind.all(rd)
	}
	return each([]structs.ProjectID{caller.ProjectID}, func(p structs.ProjectID) iter.Seq[*T] {
		return func(yield func(*T) bool) {
			for v := range c.kind.owned(rd, p) {
				if !yield(v) {
					return
				}
			}
			if c.kind.foreign == nil {
				return
			}
			for v := range c.kind.foreign(rd, p) {
				if !yield(v) {
					return
				}
			}
		}
	}, c.ID)
}

// anyProject reports whether the caller may act for other projects than its own.
func anyProject(caller policy.Caller) bool { return caller.Can(ruleAnyProject, caller.Own()) }

func one[T any](v *T) iter.Seq[*T] {
	return func(yield func(*T) bool) {
		if v != nil {
			yield(v)
		}
	}
}

// each iterates over what find returns for all keys, and leaves out repetitions.
func each[K any, T any, ID comparable](keys []K, find func(K) iter.Seq[*T], id func(*T) ID) iter.Seq[*T] {
	return func(yield func(*T) bool) {
		seen := map[ID]bool{}
		for _, k := range keys {
			for v := range find(k) {
				if seen[id(v)] {
					continue
				}
				seen[id(v)] = true
				if !yield(v) {
					return
				}
			}
		}
	}
}

// Creation describes a resource to be created. Without a project it belongs to that of the caller.
type Creation[S any] struct {
	Spec  S
	Given Given
}

func (c *collection[ID, T, S]) Create(ctx context.Context, caller policy.Caller, items []Creation[S]) ([]*T, error) {
	rd, err := c.core.Read(ctx)
	if err != nil {
		return nil, err
	}
	counts := map[structs.ProjectID]int64{}
	for i := range items {
		v := c.kind.record(&items[i].Spec)
		*c.kind.id(v) = ID(nomadlike.NewUUID())
		if err := ownProject(caller, &common(v).ProjectID); err != nil {
			return nil, err
		}
		if c.kind.quota == "" {
			continue
		}
		p := common(v).ProjectID
		counts[p]++
		if err := networks.CheckQuota(rd, p, c.kind.quota, counts[p]); err != nil {
			return nil, err
		}
	}
	specs := make([]S, len(items))
	for i := range items {
		if err := c.allowCreate(rd, caller, &items[i]); err != nil {
			return nil, err
		}
		specs[i] = items[i].Spec
	}
	return c.kind.create(c.borrowing(ctx, rd, specs...), specs, now())
}

func (c *collection[ID, T, S]) CreateOne(ctx context.Context, caller policy.Caller, spec S,
	given ...string) (*T, error) {
	made, err := c.Create(ctx, caller, []Creation[S]{{Spec: spec, Given: given}})
	if err != nil {
		return nil, err
	}
	return made[0], nil
}

// ownProject sets the project of a new resource if it has none. Only administrators and services
// may name another project than their own.
func ownProject(caller policy.Caller, p *structs.ProjectID) error {
	if *p == "" {
		*p = caller.ProjectID
	}
	switch {
	case *p == "":
		return invalid("HTTPBadRequest", "project_id is missing, and the token is not for a project")
	case *p != caller.ProjectID && !anyProject(caller):
		return invalid("HTTPBadRequest", "Specifying 'project_id' other than the authenticated project in request "+
			"is not allowed for the current user.")
	}
	return nil
}

func (c *collection[ID, T, S]) Allow(rd state.Reader, caller policy.Caller, spec *S, given ...string) error {
	item := Creation[S]{Spec: *spec, Given: given}
	err := c.allowCreate(rd, caller, &item)
	*spec = item.Spec
	return err
}

func (c *collection[ID, T, S]) allowCreate(rd state.Reader, caller policy.Caller, item *Creation[S]) error {
	v := c.kind.record(&item.Spec)
	if c.kind.parent != nil {
		if err := c.kind.parent(rd, caller, v); err != nil {
			return err
		}
	}
	if err := c.authorize(rd, caller, "create", v, item.Given); err != nil {
		return err
	}
	if err := c.kind.check(rd, caller, nil, &item.Spec, item.Given); err != nil {
		return err
	}
	return nil
}

// authorize applies the rule of an action, and those of the attributes that a request sets.
func (c *collection[ID, T, S]) authorize(rd state.Reader, caller policy.Caller, action string, v *T,
	given Given) error {
	target := c.Target(rd, v)
	if err := caller.Authorize(c.rule(action), target); err != nil {
		return err
	}
	for _, name := range given {
		if rule := c.AttributeRule(action, name); rule != nil {
			if err := caller.Authorize(rule, target); err != nil {
				return err
			}
		}
	}
	return nil
}

// Change describes the change of a resource.
type Change[S any] struct {
	Given Given
	// Apply makes the change. It is called again if the resource was changed meanwhile, and must
	// replace lists instead of changing them.
	Apply func(*S)
	// Revision is the revision that the resource must have; nil is any.
	Revision *int64
}

func (c *collection[ID, T, S]) Update(ctx context.Context, caller policy.Caller, id ID, change Change[S]) (*T, error) {
	return fsm.Retry(ctx, c.core, func(rd state.Reader) (*T, error) {
		old, err := c.find(rd, caller, id)
		if err != nil {
			return nil, err
		}
		s := c.kind.spec(old)
		change.Apply(s)
		proposed := c.kind.record(s)
		if err := c.authorize(rd, caller, "update", proposed, change.Given); err != nil {
			return nil, err
		}
		if err := checkRevision(common(old), change.Revision); err != nil {
			return nil, err
		}
		if err := c.kind.check(rd, caller, old, s, change.Given); err != nil {
			return nil, err
		}
		return c.kind.update(c.borrowing(ctx, rd, *s), s, now())
	})
}

func checkRevision(r *networks.Resource, want *int64) error {
	if want != nil && *want != r.Revision {
		return conflict(networks.ReasonRevision, "Constrained to %d, but current revision is %d", *want, r.Revision)
	}
	return nil
}

func (c *collection[ID, T, S]) Delete(ctx context.Context, caller policy.Caller, id ID, revision *int64) error {
	_, err := fsm.Retry(ctx, c.core, func(rd state.Reader) (fsm.None, error) {
		old, err := c.find(rd, caller, id)
		if err != nil {
			return fsm.None{}, err
		}
		if err := c.authorize(rd, caller, "delete", old, nil); err != nil {
			return fsm.None{}, err
		}
		if err := checkRevision(common(old), revision); err != nil {
			return fsm.None{}, err
		}
		if c.kind.inUse != nil {
			if err := c.kind.inUse(rd, caller, old); err != nil {
				return fsm.None{}, err
			}
		}
		index := uint64(0)
		if revision != nil {
			index = any(old).(interface{ GetMeta() *structs.Meta }).GetMeta().ModifyIndex
		}
		return fsm.None{}, c.kind.remove(ctx, caller, id, index)
	})
	return err
}

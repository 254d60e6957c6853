package providers

import (
	"cmp"
	"maps"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Provider is a resource provider that an operator has created. A host has a record only for its
// Aggregates, and only after they were set.
type Provider struct {
	structs.Meta
	ID          structs.ProviderID             `codec:"id"`
	OfHost      bool                           `codec:"host,omitempty"`
	Name        string                         `codec:"name,omitempty"` // unique
	ParentID    structs.ProviderID             `codec:"parent,omitempty"`
	Inventories map[string]instances.Inventory `codec:"inv,omitempty"`
	Traits      []string                       `codec:"traits,omitempty"` // sorted
	Aggregates  []string                       `codec:"aggs,omitempty"`   // UUIDs, sorted
	UpdatedAt   structs.Time                   `codec:"updated"`
}

// Shares reports whether the provider serves the trees with which it has an aggregate in common.
func (p *Provider) Shares() bool { return slices.Contains(p.Traits, TraitSharing) }

// View is a provider or a host as the Placement API shows it. Its maps and slices may belong to the
// state.
type View struct {
	Provider
	RootID     structs.ProviderID `codec:"root"`
	Generation uint64             `codec:"gen"`
	Used       map[string]int64   `codec:"used"`
}

// CreateRequest creates a provider. A taken id or name is KindConflict, an unknown parent KindInvalid.
type CreateRequest struct {
	ID       structs.ProviderID `codec:"id"`
	Name     string             `codec:"n"`
	ParentID structs.ProviderID `codec:"p,omitempty"`
	Now      structs.Time       `codec:"now"`
}

// UpdateRequest renames or moves a provider. A taken name is KindConflict, and so is a change of a
// host and a move of a provider that instances use. An impossible parent is KindInvalid.
type UpdateRequest struct {
	ID        structs.ProviderID `codec:"id"`
	Name      string             `codec:"n"`
	SetParent bool               `codec:"sp,omitempty"`
	ParentID  structs.ProviderID `codec:"p,omitempty"`
	MayMove   bool               `codec:"mv,omitempty"` // a provider that has a parent may get another one, or none
	Now       structs.Time       `codec:"now"`
}

// DeleteRequest deletes a provider. A host and a provider with allocations or children are
// KindConflict.
type DeleteRequest struct {
	ID structs.ProviderID `codec:"id"`
}

var providerTable = state.NewTable("resource_providers", func(v *Provider) []string { return []string{string(v.ID)} },
	state.NewIndex("name", func(v *Provider, keys *state.Keys) {
		if !v.OfHost {
			keys.Add(v.Name)
		}
	}),
	state.NewIndex("parent", func(v *Provider, keys *state.Keys) {
		if v.ParentID != "" {
			keys.Add(string(v.ParentID))
		}
	}),
	state.NewIndex("sharing", func(v *Provider, keys *state.Keys) {
		if v.Shares() {
			keys.Add("")
		}
	}),
	state.NewIndex("aggregate", func(v *Provider, keys *state.Keys) {
		for _, a := range v.Aggregates {
			keys.Add(a)
		}
	}))

// Get returns a provider or a host, or nil.
func Get(r state.Reader, id structs.ProviderID) *View {
	if h := instances.GetHost(r, structs.HostID(id)); h != nil {
		return viewHost(r, h, mirrored(r, h.ID))
	}
	if p := providerTable.Get(r, string(id)); p != nil {
		return view(r, p)
	}
	return nil
}

// All returns the hosts by id, and then the other providers by id.
func All(r state.Reader) (out []*View) {
	aggregates := map[structs.HostID][]string{}
	for a := range instances.Aggregates(r) {
		for _, id := range a.Hosts {
			aggregates[id] = append(aggregates[id], a.UUID)
		}
	}
	for h := range instances.Hosts(r) {
		out = append(out, viewHost(r, h, aggregates[h.ID]))
	}
	for p := range providerTable.All(r) {
		if !p.OfHost {
			out = append(out, view(r, p))
		}
	}
	return out
}

func view(r state.Reader, p *Provider) *View {
	u := instances.GetProviderUsage(r, p.ID)
	return &View{Provider: *p, RootID: rootOf(r, p), Generation: u.Generation, Used: u.Used}
}

// viewHost returns the view of a host that is in the given aggregates of Compute.
func viewHost(r state.Reader, h *instances.Host, aggregates []string) *View {
	id := structs.ProviderID(h.ID)
	v := &View{RootID: id, Generation: instances.ProviderGeneration(r, id),
		Used: instances.GetHostUsage(r, h.ID).Used.Amounts(),
		Provider: Provider{ID: id, OfHost: true, Name: hostName(h), Traits: h.Traits, UpdatedAt: h.UpdatedAt,
			Inventories: h.Inventories(settings.GetClusterSettings(r))}}
	if p := providerTable.Get(r, string(id)); p != nil {
		aggregates = slices.Concat(aggregates, p.Aggregates)
	}
	v.Aggregates = sortedSet(aggregates)
	maps.Copy(v.Used, instances.GetProviderUsage(r, id).Used)
	if pcpus, vgpus := h.Topology.Totals(); pcpus+vgpus > 0 {
		pcpus, vgpus = instances.HardwareUsage(r, h.ID, "").Totals()
		v.Used[instances.ClassPCPU], v.Used[instances.ClassVGPU] = int64(pcpus), int64(vgpus)
	}
	return v
}

func hostName(h *instances.Host) string { return cmp.Or(h.HypervisorHostname, h.Name) }

func sortedSet(list []string) []string { return slices.Compact(slices.Sorted(slices.Values(list))) }

func rootOf(r state.Reader, p *Provider) structs.ProviderID {
	for p.ParentID != "" {
		parent := providerTable.Get(r, string(p.ParentID))
		if parent == nil { // a host
			return p.ParentID
		}
		p = parent
	}
	return p.ID
}

// descendants returns the providers below one, level by level.
func descendants(r state.Reader, id structs.ProviderID) []*Provider {
	out := slices.Collect(providerTable.Scan(r, "parent", string(id)))
	for i := 0; i < len(out); i++ {
		out = slices.AppendSeq(out, providerTable.Scan(r, "parent", string(out[i].ID)))
	}
	return out
}

// Current returns a provider for a change. generation is the one that the caller has read, or nil.
// Another generation is KindConflict.
func Current(r state.Reader, id structs.ProviderID, generation *int64) (*View, error) {
	v := Get(r, id)
	if v == nil {
		return nil, NotFound(id)
	}
	if generation != nil && *generation != int64(v.Generation) {
		return nil, Errorf(structs.KindConflict, CodeConcurrentUpdate,
			"resource provider generation conflict for provider %s: actual: %d, given: %d", id, v.Generation,
			*generation)
	}
	return v, nil
}

// change stores a changed copy of the record of a provider or a host.
func change(tx *state.Txn, v *View, now structs.Time, f func(*Provider)) {
	p := Provider{ID: v.ID, OfHost: v.OfHost}
	if old := providerTable.Get(tx, string(v.ID)); old != nil {
		p = *old
	}
	p.UpdatedAt = now
	f(&p)
	providerTable.Put(tx, &p)
}

// changeHost stores a changed copy of a host.
func changeHost(tx *state.Txn, v *View, now structs.Time, f func(*instances.Host)) {
	h := instances.GetHost(tx, structs.HostID(v.ID)).Copy()
	h.UpdatedAt = now
	f(h)
	if settings.Reached(tx, fsm.FormatRemaining) {
		h.SetAttestation(h.Attestation)
	}
	instances.PutHost(tx, h)
}

func checkName(r state.Reader, name string) error {
	taken := providerTable.First(r, "name", name) != nil
	for h := range instances.Hosts(r) {
		taken = taken || hostName(h) == name
	}
	if taken {
		return Errorf(structs.KindConflict, CodeDuplicateName, "Conflicting resource provider name: %s already exists.",
			name)
	}
	return nil
}

// parentRefused returns why a provider cannot have a parent, or "".
func parentRefused(r state.Reader, id, parent structs.ProviderID) string {
	switch {
	case parent == "":
		return ""
	case parent == id:
		return "parent provider UUID cannot be same as UUID: creating loop in the provider tree is not allowed."
	case Get(r, parent) == nil:
		return "parent provider UUID does not exist."
	case slices.ContainsFunc(descendants(r, id), func(p *Provider) bool { return p.ID == parent }):
		return "creating loop in the provider tree is not allowed."
	}
	return ""
}

// Create creates a provider.
var Create = fsm.RegisterOnce(240, "provider-create", func(tx *state.Txn, r *CreateRequest) (*View, error) {
	if why := parentRefused(tx, r.ID, r.ParentID); why != "" {
		return nil, invalid("Unable to create resource provider %q, %s: %s", r.Name, r.ID, why)
	}
	if Get(tx, r.ID) != nil {
		return nil, Errorf(structs.KindConflict, CodeDuplicateName,
			"Conflicting resource provider uuid: %s already exists.", r.ID)
	}
	if err := checkName(tx, r.Name); err != nil {
		return nil, err
	}
	providerTable.Put(tx, &Provider{ID: r.ID, Name: r.Name, ParentID: r.ParentID, UpdatedAt: r.Now})
	return Get(tx, r.ID), nil
})

// Update renames or moves a provider. As in Placement, the generation stays.
var Update = fsm.RegisterOnce(241, "provider-update", func(tx *state.Txn, r *UpdateRequest) (*View, error) {
	v, err := Current(tx, r.ID, nil)
	if err != nil {
		return nil, err
	}
	renamed, moved := r.Name != v.Name, r.SetParent && r.ParentID != v.ParentID
	if !renamed && !moved {
		return v, nil
	}
	if v.OfHost {
		return nil, conflict("Resource provider %s is a compute host: its client reports its name, and it cannot "+
			"have a parent.", v.ID)
	}
	if moved {
		if err := checkMove(tx, v, r); err != nil {
			return nil, err
		}
		v.ParentID = r.ParentID
	}
	if renamed {
		if err := checkName(tx, r.Name); err != nil {
			return nil, err
		}
	}
	change(tx, v, r.Now, func(p *Provider) { p.Name, p.ParentID = r.Name, v.ParentID })
	return Get(tx, r.ID), nil
})

func checkMove(tx *state.Txn, v *View, r *UpdateRequest) error {
	why := parentRefused(tx, v.ID, r.ParentID)
	if why == "" && v.ParentID != "" && !r.MayMove {
		why = "re-parenting a provider is not currently allowed."
		if r.ParentID == "" {
			why = "un-parenting a provider is not currently allowed."
		}
	}
	if why != "" {
		return invalid("Unable to save resource provider %s: %s", v.ID, why)
	}
	for _, p := range append(descendants(tx, v.ID), &v.Provider) {
		for c := range instances.ClaimsWithExtras(tx, p.ID) {
			return Errorf(structs.KindConflict, CodeProviderInUse, "Unable to move resource provider %s: instance %s "+
				"has allocations from %s.", v.ID, c.InstanceID, p.ID)
		}
	}
	return nil
}

// Delete deletes a provider.
var Delete = fsm.RegisterOnce(242, "provider-delete", func(tx *state.Txn, r *DeleteRequest) (fsm.None, error) {
	v := Get(tx, r.ID)
	if v == nil {
		return fsm.None{}, structs.Errorf(structs.KindNotFound, "No resource provider with uuid %s found for delete",
			r.ID)
	}
	if v.OfHost {
		return fsm.None{}, Errorf(structs.KindConflict, CodeProviderInUse, "Unable to delete resource provider %s: "+
			"It is a compute host. Delete its compute service instead.", r.ID)
	}
	return fsm.None{}, Remove(tx, r.ID)
})

// Remove deletes the records of a provider, or of a host without claims. It returns KindConflict if
// the provider has children or allocations.
func Remove(tx *state.Txn, id structs.ProviderID) error {
	if providerTable.First(tx, "parent", string(id)) != nil {
		return Errorf(structs.KindConflict, CodeParent,
			"Unable to delete parent resource provider %s: It has child resource providers.", id)
	}
	if consumerTable.First(tx, "provider", string(id)) != nil || len(instances.GetProviderUsage(tx, id).Used) > 0 {
		return Errorf(structs.KindConflict, CodeProviderInUse,
			"Unable to delete resource provider %s: Resource provider has allocations.", id)
	}
	providerTable.Delete(tx, string(id))
	instances.DeleteProviderUsage(tx, id)
	return nil
}

// Register prepares a host that registers for being stored: it keeps what operators have set, and
// raises the generation if the report has changed. old is the stored host, or nil.
func Register(tx *state.Txn, h, old *instances.Host) error {
	h.KeepAdjustment(old)
	if settings.Reached(tx, fsm.FormatRemaining) {
		var kept *instances.Attestation
		if old != nil && old.Session == h.Session { // otherwise the machine may have booted something else
			kept = old.Attestation
		}
		h.SetAttestation(kept)
	}
	id, s := structs.ProviderID(h.ID), settings.GetClusterSettings(tx)
	if old == nil && providerTable.Get(tx, string(id)) != nil {
		return conflict("host id %s belongs to a resource provider; delete that provider first", id)
	}
	if old != nil && !(slices.Equal(h.Traits, old.Traits) && maps.Equal(h.Inventories(s), old.Inventories(s))) {
		instances.RaiseProviderGeneration(tx, id)
	}
	return nil
}

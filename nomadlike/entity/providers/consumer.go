package providers

import (
	"cmp"
	"slices"
	"strconv"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/hardware"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// The types of the consumers that claims are shown as.
const (
	ConsumerInstance  = "INSTANCE"
	ConsumerMigration = "MIGRATION"
)

// incomplete is Placement's project and user of a consumer that was created without them.
const incomplete = "00000000-0000-0000-0000-000000000000"

// Consumer is a holder of allocations. It exists while it has some. Instances and migrations are not
// stored as consumers: the queries derive them from the claims.
type Consumer struct {
	structs.Meta
	ID          structs.ConsumerID     `codec:"id"`
	ProjectID   structs.ProjectID      `codec:"p"`
	UserID      structs.UserID         `codec:"u"`
	Type        string                 `codec:"t,omitempty"`
	Generation  uint64                 `codec:"g"`
	Allocations []instances.Allocation `codec:"a"`
}

// ConsumerChange replaces the allocations of a consumer. Project, user and type stay if they are "".
type ConsumerChange struct {
	ID          structs.ConsumerID     `codec:"id"`
	ProjectID   structs.ProjectID      `codec:"p,omitempty"`
	UserID      structs.UserID         `codec:"u,omitempty"`
	Type        string                 `codec:"t,omitempty"`
	Allocations []instances.Allocation `codec:"a,omitempty"`
	// With Check, Generation must be that of the consumer, or nil for a new one.
	Check      bool   `codec:"chk,omitempty"`
	Generation *int64 `codec:"g"`
}

// AllocateRequest replaces the allocations of consumers and, for the reshaper, the inventories of
// providers. Unknown providers and custom classes are KindInvalid. KindConflict are another
// generation, an allocation that does not fit, and a consumer that is an instance or a migration.
type AllocateRequest struct {
	Consumers   []ConsumerChange `codec:"c,omitempty"`
	Inventories []Inventories    `codec:"i,omitempty"`
	Now         structs.Time     `codec:"now"`
}

// ReleaseRequest deletes the allocations of a consumer. An unknown one is KindNotFound, an instance
// or a migration KindConflict.
type ReleaseRequest struct {
	ID structs.ConsumerID `codec:"id"`
}

var consumerTable = state.NewTable("consumers", func(v *Consumer) []string { return []string{string(v.ID)} },
	state.NewIndex("project", func(v *Consumer, keys *state.Keys) { keys.Add(string(v.ProjectID)) }),
	state.NewIndex("provider", func(v *Consumer, keys *state.Keys) {
		for _, id := range providersOf(v.Allocations) {
			keys.Add(string(id))
		}
	}))

func providersOf(list []instances.Allocation) (ids []structs.ProviderID) {
	for _, a := range list {
		ids = append(ids, a.ProviderID)
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

// consumerOf returns a claim as a consumer. As in Nova, the claim on the host that an instance leaves
// belongs to the migration, unless that is an evacuation.
func consumerOf(r state.Reader, c *instances.Claim) *Consumer {
	out := &Consumer{ID: structs.ConsumerID(c.InstanceID), ProjectID: c.ProjectID, UserID: c.UserID,
		Type: ConsumerInstance, Generation: c.Generation, Allocations: c.Extras.Allocations()}
	if ins := instances.GetInstance(r, c.InstanceID); ins != nil {
		m := instances.OpenMigration(r, ins)
		if m.Open() && m.Type != instances.MigrationEvacuation && c.HostID == m.SourceID && m.DestID != "" &&
			m.DestID != m.SourceID {
			out.ID, out.Type = structs.ConsumerID(m.ID), ConsumerMigration
		}
	}
	var held hardware.Usage
	c.Hardware.AddTo(&held)
	pcpus, vgpus := held.Totals()
	add := func(class string, n int64) {
		if n > 0 {
			out.Allocations = append(out.Allocations,
				instances.Allocation{ProviderID: structs.ProviderID(c.HostID), Class: class, Amount: n})
		}
	}
	add(instances.ClassVCPU, c.Resources.VCPUs)
	add(instances.ClassMemory, c.Resources.MemoryMiB)
	add(instances.ClassDisk, c.Resources.DiskGiB)
	add(instances.ClassPCPU, int64(pcpus))
	add(instances.ClassVGPU, int64(vgpus))
	return out
}

// GetConsumer returns a consumer, which may be an instance or a migration, or nil. An instance that
// is evacuated can have two allocations from one inventory of a sharing provider.
func GetConsumer(r state.Reader, id structs.ConsumerID) *Consumer {
	if c := consumerTable.Get(r, string(id)); c != nil {
		return c
	}
	instance := structs.InstanceID(id)
	if m := instances.GetMigration(r, structs.MigrationID(id)); m != nil {
		instance = m.InstanceID
	}
	var out *Consumer
	for claim := range instances.Claims(r, instance) {
		c := consumerOf(r, claim)
		if c.ID != id {
			continue
		}
		if out != nil {
			c.Generation, c.Allocations = max(c.Generation, out.Generation), append(c.Allocations, out.Allocations...)
		}
		out = c
	}
	return out
}

// ConsumersOfProvider returns the consumers with allocations from a provider. An instance is listed
// once for each of its claims.
func ConsumersOfProvider(r state.Reader, id structs.ProviderID) []*Consumer {
	out := slices.Collect(consumerTable.Scan(r, "provider", string(id)))
	for c := range instances.ClaimsOnHost(r, structs.HostID(id)) {
		out = append(out, consumerOf(r, c))
	}
	for c := range instances.ClaimsWithExtras(r, id) {
		if c.HostID != structs.HostID(id) {
			out = append(out, consumerOf(r, c))
		}
	}
	return out
}

// ConsumersOfProject returns the consumers of a project. An instance is listed once for each of its
// claims.
func ConsumersOfProject(r state.Reader, id structs.ProjectID) []*Consumer {
	out := slices.Collect(consumerTable.Scan(r, "project", string(id)))
	for c := range instances.ClaimsOfProject(r, id) {
		out = append(out, consumerOf(r, c))
	}
	return out
}

// checkForeign refuses a consumer whose allocations are claims.
func checkForeign(r state.Reader, id structs.ConsumerID) error {
	const why = "its allocations change only with the instance. Resize, migrate or delete the instance through " +
		"the Compute API."
	if instances.GetInstance(r, structs.InstanceID(id)) != nil {
		return conflict("Consumer %s is an instance: %s", id, why)
	}
	if m := instances.GetMigration(r, structs.MigrationID(id)); m != nil {
		return conflict("Consumer %s is a migration of instance %s: %s", id, m.InstanceID, why)
	}
	return nil
}

// release deletes a consumer and returns it, or nil.
func release(tx *state.Txn, id structs.ConsumerID) *Consumer {
	old := consumerTable.Delete(tx, string(id))
	if old != nil {
		for _, a := range old.Allocations {
			instances.AddUsage(tx, a.ProviderID, a.Class, -a.Amount)
		}
	}
	return old
}

// Release deletes the allocations of a consumer. As in Placement, the generations of providers stay.
var Release = fsm.RegisterOnce(251, "allocations-delete", func(tx *state.Txn, r *ReleaseRequest) (fsm.None, error) {
	if release(tx, r.ID) != nil {
		return fsm.None{}, nil
	}
	if GetConsumer(tx, r.ID) != nil {
		return fsm.None{}, checkForeign(tx, r.ID)
	}
	return fsm.None{}, structs.Errorf(structs.KindNotFound, "No allocations for consumer '%s'", r.ID)
})

// Allocate replaces allocations and inventories, all or none.
var Allocate = fsm.RegisterOnce(252, "allocations-set", func(tx *state.Txn, r *AllocateRequest) (fsm.None, error) {
	return fsm.None{}, allocate(tx, r)
})

// The state machine's work for a request grows with the product of these limits.
const (
	maxClasses     = 200  // of a provider
	maxAllocations = 1000 // that a request sets or replaces
)

// countAllocations returns the number of allocations that a request sets or replaces.
func countAllocations(rd state.Reader, r *AllocateRequest) (n int) {
	for _, c := range r.Consumers {
		old := cmp.Or(consumerTable.Get(rd, string(c.ID)), &Consumer{})
		n += max(len(c.Allocations), len(old.Allocations))
	}
	return n
}

// allocate releases all old allocations first, so that consumers can swap resources and inventories
// can move to other providers together with their allocations.
func allocate(tx *state.Txn, r *AllocateRequest) error {
	if countAllocations(tx, r) > maxAllocations {
		return invalid("A request can set or replace at most %d allocations.", maxAllocations)
	}
	var next []*Consumer
	var changed []instances.Allocation
	for i := range r.Consumers {
		c := &r.Consumers[i]
		if err := checkForeign(tx, c.ID); err != nil {
			return err
		}
		old := release(tx, c.ID)
		if err := c.checkGeneration(old); err != nil {
			return err
		}
		old = cmp.Or(old, &Consumer{ProjectID: incomplete, UserID: incomplete})
		if len(c.Allocations) == 0 {
			changed = append(changed, old.Allocations...)
			continue
		}
		changed = append(changed, c.Allocations...)
		next = append(next, &Consumer{ID: c.ID, ProjectID: cmp.Or(c.ProjectID, old.ProjectID),
			UserID: cmp.Or(c.UserID, old.UserID), Type: cmp.Or(c.Type, old.Type), Generation: old.Generation + 1,
			Allocations: c.Allocations})
	}
	for i := range r.Inventories {
		err := setInventories(tx, &r.Inventories[i], r.Now)
		if structs.IsKind(err, structs.KindNotFound) {
			return Errorf(structs.KindInvalid, CodeNoProvider, "Resource provider %s in inventories not found: %v",
				r.Inventories[i].ID, err)
		} else if err != nil {
			return err
		}
		if len(r.Inventories[i].ByClass) > 0 { // Placement writes them before and after the allocations
			instances.RaiseProviderGeneration(tx, r.Inventories[i].ID)
		}
	}
	for _, c := range next {
		if consumerTable.Get(tx, string(c.ID)) != nil {
			return invalid("Consumer %s is listed twice.", c.ID)
		}
		for _, a := range c.Allocations {
			if err := take(tx, a); err != nil {
				return err
			}
		}
		consumerTable.Put(tx, c)
	}
	for _, id := range providersOf(changed) {
		instances.RaiseProviderGeneration(tx, id)
	}
	return nil
}

func (c *ConsumerChange) checkGeneration(old *Consumer) error {
	expected, got := "null", "null"
	if old != nil {
		expected = strconv.FormatUint(old.Generation, 10)
	}
	if c.Generation != nil {
		got = strconv.FormatInt(*c.Generation, 10)
	}
	if c.Check && expected != got {
		return Errorf(structs.KindConflict, CodeConcurrentUpdate,
			"consumer generation conflict - expected %s but got %s", expected, got)
	}
	return nil
}

// take adds an allocation to the usage of its provider if it fits.
func take(tx *state.Txn, a instances.Allocation) error {
	const refused = "Unable to allocate inventory: Unable to create allocation for '%s' on resource provider '%s'. %s"
	v := Get(tx, a.ProviderID)
	if v == nil {
		return invalid("Allocation for resource provider '%s' that does not exist.", a.ProviderID)
	}
	inv, ok := v.Inventories[a.Class]
	switch {
	case Custom(a.Class) && !HasCustomClass(tx, a.Class):
		return invalid("Unable to allocate inventory: No such resource class %s.", a.Class)
	case !ok:
		return conflict("Unable to allocate inventory: Inventory for '%s' on resource provider '%s' invalid.", a.Class,
			v.ID)
	case v.OfHost && instances.HardwareClass(a.Class):
		return conflict(refused, a.Class, v.ID, "Only instances can hold processors and devices of a compute host.")
	case !inv.Allows(a.Amount):
		return conflict(refused, a.Class, v.ID, "The requested amount would violate inventory constraints.")
	case !inv.Fits(v.Used[a.Class], a.Amount):
		return conflict(refused, a.Class, v.ID, "The requested amount would exceed the capacity.")
	}
	instances.AddUsage(tx, v.ID, a.Class, a.Amount)
	return nil
}

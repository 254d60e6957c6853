package instances

import (
	"cmp"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// AggregateZoneKey is the key of an aggregate's metadata that makes it an availability zone.
const AggregateZoneKey = "availability_zone"

// Aggregate is a group of hosts with metadata that the scheduler reads. A host may be in many, but
// at most in one zone.
type Aggregate struct {
	structs.Meta
	ID        structs.AggregateID `codec:"id"`
	UUID      string              `codec:"uuid"`
	Name      string              `codec:"name"`            // unique
	Hosts     []structs.HostID    `codec:"hosts,omitempty"` // in the order in which they were added
	Metadata  map[string]string   `codec:"md,omitempty"`
	CreatedAt structs.Time        `codec:"created"`
	UpdatedAt structs.Time        `codec:"updated,omitempty"` // of name or metadata; 0: never
}

// Zone returns the availability zone that the aggregate is, "" when it is none.
func (a *Aggregate) Zone() string { return a.Metadata[AggregateZoneKey] }

// Has reports whether the host is in the aggregate.
func (a *Aggregate) Has(id structs.HostID) bool { return slices.Contains(a.Hosts, id) }

// Copy returns a deep copy.
func (a *Aggregate) Copy() *Aggregate {
	c := *a
	c.Hosts, c.Metadata = slices.Clone(a.Hosts), maps.Clone(a.Metadata)
	return &c
}

// ConfiguredZone is the zone that the host's own client names; Zone is another one while the host
// is in an aggregate that is a zone.
func (h *Host) ConfiguredZone() string {
	if h.AggregateZone != "" {
		return h.HomeZone
	}
	return h.Zone
}

// SetZones is the one place where a host's effective zone is worked out: the zone of its aggregate
// where one is a zone, else the configured one. Everybody else, the scheduler and all views, reads
// Host.Zone.
func (h *Host) SetZones(configured, aggregate string) {
	h.Zone, h.AggregateZone, h.HomeZone = cmp.Or(aggregate, configured), aggregate, ""
	if aggregate != "" {
		h.HomeZone = configured
	}
}

// AggregateCreateRequest makes an aggregate. A taken name is KindConflict. The answer is the stored
// *Aggregate.
type AggregateCreateRequest struct {
	UUID     string            `codec:"u"`
	Name     string            `codec:"n"`
	Metadata map[string]string `codec:"md,omitempty"`
	Now      structs.Time      `codec:"now"`
}

// AggregateUpdateRequest changes an aggregate's name and metadata: keys are merged into what is
// there, and null removes one. An unknown aggregate is KindNotFound and a taken name KindConflict.
// KindInvalid are an empty zone, a zone that differs from that of another aggregate of one of its
// hosts, and a new zone while instances are on one of them.
type AggregateUpdateRequest struct {
	ID       structs.AggregateID `codec:"id"`
	Name     *string             `codec:"n,omitempty"`
	Metadata map[string]*string  `codec:"md,omitempty"`
	// Verb words refusals: what Nova says that it could not do.
	Verb AggregateVerb `codec:"v,omitempty"`
	Now  structs.Time  `codec:"now"`
}

// AggregateVerb is what a change of an aggregate is to its caller.
type AggregateVerb uint8

// The verbs of AggregateUpdateRequest.
const (
	AggregateUpdateVerb AggregateVerb = iota
	AggregateMetadataVerb
)

// AggregateDeleteRequest removes an aggregate. An unknown one is KindNotFound, one with hosts
// KindInvalid.
type AggregateDeleteRequest struct {
	ID structs.AggregateID `codec:"id"`
}

// AggregateHostRequest puts a host into an aggregate or takes it out. An unknown aggregate or host
// is KindNotFound, and so is one to take out that is not in. KindConflict are a host that is in
// already, one that is in another zone's aggregate, and one whose zone would change while instances
// are on it. The answer is the stored *Aggregate.
type AggregateHostRequest struct {
	ID     structs.AggregateID `codec:"id"`
	HostID structs.HostID      `codec:"h"`
}

var aggregateTable = state.NewTable("host_aggregates", func(v *Aggregate) []string {
	return []string{aggregateKey(v.ID)}
},
	state.NewIndex("name", func(v *Aggregate, keys *state.Keys) { keys.Add(v.Name) }))

// aggregateKey sorts as the numbers do.
func aggregateKey(id structs.AggregateID) string { return fmt.Sprintf("%016x", uint64(id)) }

// GetAggregate returns an aggregate by id, or nil.
func GetAggregate(r state.Reader, id structs.AggregateID) *Aggregate {
	return aggregateTable.Get(r, aggregateKey(id))
}

// AggregateByName returns an aggregate by name, or nil.
func AggregateByName(r state.Reader, name string) *Aggregate {
	return aggregateTable.First(r, "name", name)
}

// Aggregates iterates over all aggregates by id.
func Aggregates(r state.Reader) iter.Seq[*Aggregate] { return aggregateTable.All(r) }

// AggregatesOfHost iterates over the aggregates that a host is in, by id. It looks at all
// aggregates.
func AggregatesOfHost(r state.Reader, id structs.HostID) iter.Seq[*Aggregate] {
	return func(yield func(*Aggregate) bool) {
		for a := range Aggregates(r) {
			if a.Has(id) && !yield(a) {
				return
			}
		}
	}
}

// AggregatesVersion changes with every change of an aggregate.
func AggregatesVersion(r state.Reader) state.Version { return state.VersionOf(aggregateTable, r) }

// NewAggregate writes an aggregate that is new, and gives it its number.
func NewAggregate(t *state.Txn, v *Aggregate) {
	v.ID = structs.AggregateID(t.NextNum("aggregates"))
	aggregateTable.Put(t, v)
}

// PutAggregate writes an aggregate.
func PutAggregate(t *state.Txn, v *Aggregate) { aggregateTable.Put(t, v) }

// DeleteAggregate removes an aggregate; an unknown one is no error.
func DeleteAggregate(t *state.Txn, id structs.AggregateID) {
	aggregateTable.Delete(t, aggregateKey(id))
}

// AggregateCreate makes an aggregate.
var AggregateCreate = fsm.RegisterOnce(40, "aggregate-create",
	func(tx *state.Txn, r *AggregateCreateRequest) (*Aggregate, error) {
		if AggregateByName(tx, r.Name) != nil {
			return nil, structs.Errorf(structs.KindConflict, "Aggregate %s already exists.", r.Name)
		}
		a := &Aggregate{UUID: r.UUID, Name: r.Name, Metadata: r.Metadata, CreatedAt: r.Now}
		NewAggregate(tx, a)
		return a, nil
	})

// AggregateUpdate changes an aggregate's name and metadata. With the metadata's zone that of the
// aggregate's hosts changes.
var AggregateUpdate = fsm.RegisterOnce(41, "aggregate-update",
	func(tx *state.Txn, r *AggregateUpdateRequest) (*Aggregate, error) {
		old := GetAggregate(tx, r.ID)
		if old == nil {
			return nil, AggregateNotFound(r.ID)
		}
		a := old.Copy()
		if r.Name != nil && *r.Name != a.Name {
			if AggregateByName(tx, *r.Name) != nil {
				return nil, structs.Errorf(structs.KindConflict, "Aggregate %s already exists.", *r.Name)
			}
			a.Name = *r.Name
		}
		if zone, ok := r.Metadata[AggregateZoneKey]; ok {
			if why := zoneRefused(tx, a, zone); why != "" {
				doing := "update aggregate"
				if r.Verb == AggregateMetadataVerb {
					doing = "update metadata of aggregate"
				}
				return nil, structs.Errorf(structs.KindInvalid, "Cannot %s %d. Reason: %s.", doing, a.ID, why)
			}
		}
		// order-free: each key is changed by itself
		for k, v := range r.Metadata {
			if v == nil {
				delete(a.Metadata, k)
				continue
			}
			if a.Metadata == nil {
				a.Metadata = map[string]string{}
			}
			a.Metadata[k] = *v
		}
		a.UpdatedAt = r.Now
		PutAggregate(tx, a)
		inherit(tx, a.Hosts...)
		return a, nil
	})

// AggregateNotFound returns the error for an aggregate that does not exist.
func AggregateNotFound(id structs.AggregateID) error {
	return structs.Errorf(structs.KindNotFound, "Aggregate %d could not be found.", id)
}

// zoneRefused says why the aggregate cannot become the zone, "" when it can.
func zoneRefused(tx *state.Txn, a *Aggregate, zone *string) string {
	if zone == nil || *zone == "" {
		return "Aggregate " + a.Name + " does not support empty named availability zone"
	}
	if why := otherZones(tx, a, *zone, a.Hosts); why != "" {
		return why
	}
	if a.Zone() != *zone && slices.ContainsFunc(a.Hosts, func(id structs.HostID) bool {
		return instancesOn(tx, id) > 0
	}) {
		return "One or more hosts contain instances in this zone"
	}
	return ""
}

// otherZones says in which other zones the hosts are through other aggregates than a, "" when in
// none. INVARIANT: all aggregates of a host that are zones are the same one.
func otherZones(tx *state.Txn, a *Aggregate, zone string, hosts []structs.HostID) string {
	var other []string
	for b := range Aggregates(tx) {
		if b.ID != a.ID && b.Zone() != "" && b.Zone() != zone && slices.ContainsFunc(hosts, b.Has) {
			other = append(other, "'"+b.Zone()+"'")
		}
	}
	if other == nil {
		return ""
	}
	return "One or more hosts already in availability zone(s) [" + strings.Join(other, ", ") + "]"
}

// instancesOn counts the instances that are on a host or on their way to it.
func instancesOn(tx *state.Txn, id structs.HostID) int {
	on := map[structs.InstanceID]bool{}
	for ins := range InstancesOnHost(tx, id) {
		if !ins.Deleted() {
			on[ins.ID] = true
		}
	}
	for c := range ClaimsOnHost(tx, id) {
		on[c.InstanceID] = true
	}
	return len(on)
}

// aggregateZone returns the zone that the host's aggregates make, leaving one aggregate out; ""
// when they make none.
func aggregateZone(tx *state.Txn, id structs.HostID, without structs.AggregateID) string {
	for a := range AggregatesOfHost(tx, id) {
		if a.ID != without && a.Zone() != "" {
			return a.Zone()
		}
	}
	return ""
}

// AggregateDelete removes an aggregate without hosts.
var AggregateDelete = fsm.RegisterOnce(42, "aggregate-delete",
	func(tx *state.Txn, r *AggregateDeleteRequest) (fsm.None, error) {
		a := GetAggregate(tx, r.ID)
		if a == nil {
			return fsm.None{}, AggregateNotFound(r.ID)
		}
		if len(a.Hosts) > 0 {
			return fsm.None{}, structs.Errorf(structs.KindInvalid,
				"Cannot remove host from aggregate %d. Reason: Host aggregate is not empty.", a.ID)
		}
		DeleteAggregate(tx, a.ID)
		return fsm.None{}, nil
	})

// AggregateAddHost puts a host into an aggregate.
var AggregateAddHost = fsm.RegisterOnce(43, "aggregate-add-host",
	func(tx *state.Txn, r *AggregateHostRequest) (*Aggregate, error) {
		old, h := GetAggregate(tx, r.ID), GetHost(tx, r.HostID)
		switch {
		case h == nil:
			return nil, structs.Errorf(structs.KindNotFound, "Compute host %s could not be found.", r.HostID)
		case old == nil:
			return nil, AggregateNotFound(r.ID)
		}
		if zone := old.Zone(); zone != "" {
			why := otherZones(tx, old, zone, []structs.HostID{h.ID})
			if n := instancesOn(tx, h.ID); why == "" && n > 0 && zone != h.Zone {
				why = zoneMoves("added to", h.Zone, zone, n)
			}
			if why != "" {
				return nil, structs.Errorf(structs.KindConflict, "Cannot add host to aggregate %d. Reason: %s.", old.ID,
					why)
			}
		}
		if old.Has(h.ID) {
			return nil, structs.Errorf(structs.KindConflict, "Aggregate %d already has host %s.", old.ID, h.Name)
		}
		a := old.Copy()
		a.Hosts = append(a.Hosts, h.ID)
		PutAggregate(tx, a)
		inherit(tx, h.ID)
		return a, nil
	})

// AggregateRemoveHost takes a host out of an aggregate.
var AggregateRemoveHost = fsm.RegisterOnce(44, "aggregate-remove-host",
	func(tx *state.Txn, r *AggregateHostRequest) (*Aggregate, error) {
		old, h := GetAggregate(tx, r.ID), GetHost(tx, r.HostID)
		switch {
		case h == nil:
			return nil, structs.Errorf(structs.KindNotFound, "Compute host %s could not be found.", r.HostID)
		case old == nil:
			return nil, AggregateNotFound(r.ID)
		case !old.Has(h.ID):
			return nil, structs.Errorf(structs.KindNotFound, "Aggregate %d has no host %s.", old.ID, h.Name)
		}
		if old.Zone() != "" {
			left := *h
			left.SetZones(h.ConfiguredZone(), aggregateZone(tx, h.ID, old.ID))
			if n := instancesOn(tx, h.ID); n > 0 && left.Zone != h.Zone {
				return nil, structs.Errorf(structs.KindConflict, "Cannot remove host from aggregate %d. Reason: %s.",
					old.ID, zoneMoves("removed from", h.Zone, left.Zone, n))
			}
		}
		return leaveAggregate(tx, old, h.ID), nil
	})

// zoneMoves is Nova's refusal to move instances from one zone to another.
func zoneMoves(what, from, to string, instances int) string {
	return fmt.Sprintf("The host cannot be %s the aggregate as the availability zone of the host would change from "+
		"'%s' to '%s' but the host already has %d instance(s). "+
		"Changing the AZ of an existing instance is not supported by this action. Move the instances away from "+
		"this host then try again. "+
		"If you need to move the instances between AZs then you can use shelve_offload and unshelve to achieve this.",
		what, from, to, instances)
}

// leaveAggregate takes a host out of an aggregate that it is in.
func leaveAggregate(tx *state.Txn, old *Aggregate, id structs.HostID) *Aggregate {
	a := old.Copy()
	a.Hosts = slices.DeleteFunc(a.Hosts, func(h structs.HostID) bool { return h == id })
	PutAggregate(tx, a)
	inherit(tx, id)
	return a
}

// LeaveAggregates takes a host out of all aggregates.
func LeaveAggregates(tx *state.Txn, id structs.HostID) {
	for _, a := range slices.Collect(AggregatesOfHost(tx, id)) {
		leaveAggregate(tx, a, id)
	}
}

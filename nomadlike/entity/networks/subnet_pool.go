package networks

import (
	"iter"
	"net/netip"
	"slices"
	"strconv"

	"go4.org/netipx"

	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// QuotaSubnetPool limits the subnet pools of a project.
const QuotaSubnetPool = "subnetpool"

// Limits that bound the work of the state machine for one pool.
const (
	maxPoolPrefixes  = 1000
	maxScopePrefixes = 2000
)

// Reasons of subnet pools. All are structs.KindInvalid.
const (
	ReasonPoolUpdate       Reason = "IllegalSubnetPoolUpdate"
	ReasonPoolPrefixUpdate Reason = "IllegalSubnetPoolPrefixUpdate"
	ReasonPoolInUse        Reason = "SubnetPoolDeleteError"
	ReasonPoolAffinity     Reason = "NetworkSubnetPoolAffinityError"
	ReasonScopeVersion     Reason = "IllegalSubnetPoolIpVersionAssociationToAddressScope"
)

// SubnetPool has prefixes from which subnets get CIDRs that do not overlap.
type SubnetPool struct {
	structs.Meta
	Resource
	ID       structs.SubnetPoolID `codec:"id"`
	Prefixes []netip.Prefix       `codec:"pre"` // merged and sorted; at least one, all of one IP version
	// The prefix lengths of subnets.
	DefaultBits int `codec:"bits"`
	MinBits     int `codec:"min"`
	MaxBits     int `codec:"max"`
	// Quota limits the subnets of each project, in addresses of IPv4 or in /64 of IPv6. nil is no limit.
	Quota     *int                   `codec:"quota,omitempty"`
	IsDefault bool                   `codec:"default,omitempty"` // of its IP version
	Shared    bool                   `codec:"shared,omitempty"`  // all projects may use it
	ScopeID   structs.AddressScopeID `codec:"scope,omitempty"`
}

// IPVersion returns 4 or 6.
func (p *SubnetPool) IPVersion() int { return (&Subnet{CIDR: p.Prefixes[0]}).IPVersion() }

// SubnetPoolPutRequest creates the pools whose ModifyIndex is 0 and replaces the others, all or none. It fails
// with structs.IsChanged if a ModifyIndex is out of date.
type SubnetPoolPutRequest struct {
	Pools    []SubnetPool `codec:"p"`
	Borrowed Borrowed     `codec:"bor,omitempty"`
	Now      structs.Time `codec:"now"`
}

// SubnetOnboardRequest moves a network's subnets of the pool's IP version into a pool, which gets their prefixes.
type SubnetOnboardRequest struct {
	ID        structs.SubnetPoolID `codec:"id"`
	NetworkID structs.NetworkID    `codec:"net"`
	Now       structs.Time         `codec:"now"`
}

var poolTable = state.NewTable("subnet_pools", func(v *SubnetPool) []string { return []string{string(v.ID)} },
	state.NewIndex("project", func(v *SubnetPool, keys *state.Keys) { keys.Add(string(v.ProjectID)) }),
	state.NewIndex("public", func(v *SubnetPool, keys *state.Keys) {
		if v.Shared {
			keys.Add()
		}
	}),
	state.NewIndex("default", func(v *SubnetPool, keys *state.Keys) {
		if v.IsDefault && len(v.Prefixes) > 0 {
			keys.Add(strconv.Itoa(v.IPVersion()))
		}
	}),
	state.NewIndex("scope", func(v *SubnetPool, keys *state.Keys) {
		if v.ScopeID != "" {
			keys.Add(string(v.ScopeID))
		}
	}))

// PoolSharing says which projects may take subnets from a pool.
var PoolSharing = newSharing("subnetpool", poolTable, func(v *SubnetPool) structs.SubnetPoolID { return v.ID },
	func(v *SubnetPool) *bool { return &v.Shared },
	func(r state.Reader, v *SubnetPool) iter.Seq[structs.ProjectID] {
		return projectsOf(poolSubnets(r, v.ID))
	})

// GetSubnetPool returns a subnet pool, or nil.
func GetSubnetPool(r state.Reader, id structs.SubnetPoolID) *SubnetPool {
	return poolTable.Get(r, string(id))
}

// SubnetPools iterates over all subnet pools by id.
func SubnetPools(r state.Reader) iter.Seq[*SubnetPool] { return poolTable.All(r) }

// ProjectSubnetPools iterates over the subnet pools of a project.
func ProjectSubnetPools(r state.Reader, p structs.ProjectID) iter.Seq[*SubnetPool] {
	return poolTable.Scan(r, "project", string(p))
}

// DefaultSubnetPool returns the default pool of an IP version, or nil.
func DefaultSubnetPool(r state.Reader, version int) *SubnetPool {
	return poolTable.First(r, "default", strconv.Itoa(version))
}

func poolSubnets(r state.Reader, id structs.SubnetPoolID) iter.Seq[*Subnet] {
	return subnetTable.Scan(r, "pool", string(id))
}

// SubnetPoolNotFound returns the error for a subnet pool that does not exist.
func SubnetPoolNotFound(id structs.SubnetPoolID) error {
	return errorf("SubnetPoolNotFound", "Subnet pool %s could not be found.", id)
}

// PrefixSet returns the addresses that are in a prefix of add and in none of remove. It skips invalid prefixes.
func PrefixSet(add, remove []netip.Prefix) *netipx.IPSet {
	var b netipx.IPSetBuilder
	for _, p := range add {
		b.AddPrefix(p)
	}
	for _, p := range remove {
		b.RemovePrefix(p)
	}
	set, _ := b.IPSet()
	return set
}

// SubnetPoolPut creates or replaces subnet pools.
var SubnetPoolPut = fsm.RegisterOnce(604, "subnet-pool-put",
	func(tx *state.Txn, r *SubnetPoolPutRequest) ([]*SubnetPool, error) {
		if err := r.Borrowed.check(tx); err != nil {
			return nil, err
		}
		var all []*SubnetPool
		for i := range r.Pools {
			if err := putPool(tx, &r.Pools[i], r.Now); err != nil {
				return nil, err
			}
			all = append(all, &r.Pools[i])
		}
		return all, nil
	})

func putPool(tx *state.Txn, p *SubnetPool, now structs.Time) error {
	set, old := PrefixSet(p.Prefixes, nil), GetSubnetPool(tx, p.ID)
	switch p.Prefixes = set.Prefixes(); {
	case len(p.Prefixes) == 0 || len(p.Prefixes) > maxPoolPrefixes:
		return errorf(ReasonPoolPrefixUpdate, "Illegal update to prefixes: the pool would have %d (want 1 to %d).",
			len(p.Prefixes), maxPoolPrefixes)
	case p.ModifyIndex == 0:
		if err := takeQuota(tx, p.ProjectID, QuotaSubnetPool, 1); err != nil {
			return err
		}
		p.created(now)
	case old == nil:
		return SubnetPoolNotFound(p.ID)
	case old.ModifyIndex != p.ModifyIndex:
		return structs.Changedf("subnet pool %s was changed meanwhile", p.ID)
	default:
		p.changed(now)
	}
	if other := DefaultSubnetPool(tx, p.IPVersion()); p.IsDefault && other != nil && other.ID != p.ID {
		return errorf(ReasonInvalidInput, "Invalid input for operation: A default subnetpool for this IP family has "+
			"already been set. Only one default may exist per IP family: %s.", other.ID)
	}
	if err := checkScope(tx, p, set); err != nil {
		return err
	}
	for _, s := range slices.Collect(poolSubnets(tx, p.ID)) {
		if !set.ContainsPrefix(s.CIDR) {
			return errorf(ReasonPoolPrefixUpdate, "Illegal update to prefixes: a subnet uses %s.", s.CIDR)
		}
		if old.ScopeID != p.ScopeID { // the views of hosts follow subnets, not pools
			subnetTable.Put(tx, new(*s))
		}
	}
	poolTable.Put(tx, p)
	return nil
}

// checkScope refuses a pool that does not fit into its address scope. set has its prefixes.
func checkScope(r state.Reader, p *SubnetPool, set *netipx.IPSet) error {
	switch scope := GetAddressScope(r, p.ScopeID); {
	case p.ScopeID == "":
		return nil
	case scope == nil:
		return AddressScopeNotFound(p.ScopeID)
	case scope.IPVersion != p.IPVersion():
		return errorf(ReasonScopeVersion, "Illegal subnetpool association: the pool has IPv%d, and address scope %s "+
			"IPv%d.", p.IPVersion(), scope.ID, scope.IPVersion)
	}
	prefixes := len(p.Prefixes)
	for other := range poolTable.Scan(r, "scope", string(p.ScopeID)) {
		if other.ID == p.ID {
			continue
		}
		if prefixes += len(other.Prefixes); prefixes > maxScopePrefixes {
			return errorf(ReasonPoolPrefixUpdate, "Illegal update to prefixes: the pools of address scope %s would "+
				"have too many (want at most %d).", p.ScopeID, maxScopePrefixes)
		}
		if i := slices.IndexFunc(other.Prefixes, set.OverlapsPrefix); i >= 0 {
			return errorf("AddressScopePrefixConflict", "Failed to associate address scope: subnetpools within an "+
				"address scope must have unique prefixes, and another one has %s.", other.Prefixes[i])
		}
	}
	return nil
}

// SubnetPoolDelete removes a subnet pool that has no subnets.
var SubnetPoolDelete = fsm.RegisterOnce(605, "subnet-pool-delete",
	func(tx *state.Txn, r *DeleteRequest[structs.SubnetPoolID]) (fsm.None, error) {
		p := GetSubnetPool(tx, r.ID)
		if p == nil {
			return fsm.None{}, SubnetPoolNotFound(r.ID)
		}
		if err := checkIndex(p.Meta, r.IfIndex); err != nil {
			return fsm.None{}, err
		}
		if !deleteUnusedPool(tx, p) {
			return fsm.None{}, errorf(ReasonPoolInUse, "Unable to delete subnet pool: Subnet pool has existing "+
				"allocations.")
		}
		return fsm.None{}, nil
	})

// deleteUnusedPool removes a pool unless it has subnets, and reports whether it did.
func deleteUnusedPool(tx *state.Txn, p *SubnetPool) bool {
	if subnetTable.First(tx, "pool", string(p.ID)) != nil {
		return false
	}
	unshare(tx, p.ID)
	poolTable.Delete(tx, string(p.ID))
	addUsage(tx, p.ProjectID, QuotaSubnetPool, -1)
	return true
}

// dropPools removes the unused subnet pools and address scopes of a project.
func dropPools(tx *state.Txn, id structs.ProjectID) {
	for _, p := range slices.Collect(ProjectSubnetPools(tx, id)) {
		deleteUnusedPool(tx, p)
	}
	for _, v := range slices.Collect(ProjectAddressScopes(tx, id)) {
		deleteUnusedScope(tx, v.ID)
	}
}

// SubnetOnboard moves subnets into a pool, and returns them.
var SubnetOnboard = fsm.RegisterOnce(606, "subnet-onboard",
	func(tx *state.Txn, r *SubnetOnboardRequest) ([]*Subnet, error) {
		old := GetSubnetPool(tx, r.ID)
		if old == nil {
			return nil, SubnetPoolNotFound(r.ID)
		}
		p, used := *old, PrefixSet(poolAllocations(tx, old.ID), nil)
		var moved []*Subnet
		for _, s := range SubnetsOf(tx, r.NetworkID) {
			if s.IPVersion() != old.IPVersion() || s.PoolID == p.ID {
				continue
			}
			if used.OverlapsPrefix(s.CIDR) {
				return nil, errorf(ReasonPoolUpdate, "Illegal subnetpool update: %s of subnet %s overlaps with a "+
					"subnet of the pool.", s.CIDR, s.ID)
			}
			moved, p.Prefixes = append(moved, new(*s)), append(slices.Clip(p.Prefixes), s.CIDR)
		}
		if err := putPool(tx, &p, r.Now); err != nil {
			return nil, err
		}
		for _, s := range moved {
			s.PoolID = p.ID
			s.changed(r.Now)
			subnetTable.Put(tx, s)
		}
		return moved, nil
	})

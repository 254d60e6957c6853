package instances

import (
	"iter"
	"maps"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Quota is a project's own limits, or those of one of its users.
type Quota struct {
	structs.Meta
	ProjectID structs.ProjectID    `codec:"p"`
	Limits    settings.QuotaLimits `codec:"l"`           // all of them, when Set is empty
	UserID    structs.UserID       `codec:"u,omitempty"` // "" for the project's
	// the limits that are set, by the API's names; what it does not name is as it is without this
	// record
	Set map[string]int64 `codec:"set,omitempty"`
}

// Named returns the limits that the record sets, by the API's names.
func (q *Quota) Named() map[string]int64 {
	if q == nil {
		return nil
	}
	if len(q.Set) > 0 {
		return q.Set
	}
	all := map[string]int64{}
	for _, name := range settings.QuotaNames() {
		all[name] = *q.Limits.Limit(name)
	}
	return all
}

// DefaultQuotaClass is the one quota class that has an effect: its limits are those of projects
// that have none of their own.
const DefaultQuotaClass = "default"

// QuotaClass is limits under a name.
type QuotaClass struct {
	structs.Meta
	Name string           `codec:"name"`
	Set  map[string]int64 `codec:"set,omitempty"`
}

// QuotaUpdateRequest sets some of a project's limits, or of a user's in it. Without Force a limit
// below what is in use or, for a user, above what the project has left is KindInvalid.
type QuotaUpdateRequest struct {
	ProjectID structs.ProjectID `codec:"p"`
	UserID    structs.UserID    `codec:"u,omitempty"`
	Set       map[string]int64  `codec:"s,omitempty"`
	Force     bool              `codec:"f,omitempty"`
}

// QuotaDeleteRequest removes a project's own limits with those of its users, or one user's alone.
type QuotaDeleteRequest struct {
	ProjectID structs.ProjectID `codec:"p"`
	UserID    structs.UserID    `codec:"u,omitempty"`
}

// QuotaClassUpdateRequest sets some of a quota class's limits.
type QuotaClassUpdateRequest struct {
	Name string           `codec:"n"`
	Set  map[string]int64 `codec:"s,omitempty"`
}

// QuotaUsage is what a project uses; it changes in the same transaction as the instances that it
// counts.
type QuotaUsage struct {
	structs.Meta
	ProjectID structs.ProjectID `codec:"p"`
	Instances int64             `codec:"inst"`
	Cores     int64             `codec:"cores"`
	MemoryMiB int64             `codec:"ram"`
}

// QuotaSetRequest writes a project's limits.
type QuotaSetRequest struct {
	Quota Quota `codec:"q"`
}

var (
	quotaTable      = state.NewTable("quotas", quotaKey)
	quotaClassTable = state.NewTable("quota_classes", func(v *QuotaClass) []string { return []string{v.Name} })
	quotaUsageTable = state.NewTable("quota_usages", func(v *QuotaUsage) []string {
		return []string{string(v.ProjectID)}
	})
)

// GetQuota returns a project's own limits, or with a user those that the user has in it; nil when
// there are none.
func GetQuota(r state.Reader, p structs.ProjectID, u structs.UserID) *Quota {
	if u != "" {
		return quotaTable.Get(r, string(p), string(u))
	}
	return quotaTable.Get(r, string(p))
}

// Quotas iterates over a project's own limits and those of its users.
func Quotas(r state.Reader, p structs.ProjectID) iter.Seq[*Quota] {
	return quotaTable.Scan(r, "id", string(p))
}

// GetQuotaClass returns a quota class, or nil.
func GetQuotaClass(r state.Reader, name string) *QuotaClass { return quotaClassTable.Get(r, name) }

// DefaultQuotaLimits returns the limits of projects that have none of their own: Compute's
// registered limits (Keystone's unified limits), those of the default class for what is not
// registered, and the cluster's for the rest.
func DefaultQuotaLimits(r state.Reader) settings.QuotaLimits {
	l := settings.GetClusterSettings(r).DefaultQuota
	if c := GetQuotaClass(r, DefaultQuotaClass); c != nil {
		l.Apply(c.Set)
	}
	l.Apply(registeredQuotas(r))
	return l
}

// registeredQuotas are Compute's registered limits by the API's names of quotas.
func registeredQuotas(r state.Reader) map[string]int64 {
	return quotaNames(identities.RegisteredDefaults(r, identities.ComputeServiceID))
}

// unifiedQuotas are a project's limits of Compute's resources by the API's names of quotas.
func unifiedQuotas(r state.Reader, p structs.ProjectID) map[string]int64 {
	return quotaNames(identities.ProjectLimits(r, identities.ComputeServiceID, p))
}

func quotaNames(limits map[string]int64) map[string]int64 {
	var out map[string]int64
	// order-free: each name is one resource's
	for resource, n := range limits {
		if name := identities.QuotaOfResource[resource]; name != "" {
			if out == nil {
				out = map[string]int64{}
			}
			out[name] = n
		}
	}
	return out
}

// GetQuotaLimits returns the limits that hold for a project: its own, or the default ones.
func GetQuotaLimits(r state.Reader, p structs.ProjectID) settings.QuotaLimits {
	return UserQuotaLimits(r, p, "")
}

// UserQuotaLimits returns the limits that hold for a user in a project: the user's own, or the
// project's. What is a limit of the project's in Keystone is more than what its quota set says.
func UserQuotaLimits(r state.Reader, p structs.ProjectID, u structs.UserID) settings.QuotaLimits {
	l := DefaultQuotaLimits(r)
	if q := GetQuota(r, p, ""); q != nil && len(q.Set) == 0 {
		l = q.Limits
	} else if q != nil {
		l.Apply(q.Set)
	}
	l.Apply(unifiedQuotas(r, p))
	if u != "" {
		l.Apply(GetQuota(r, p, u).Named())
	}
	return l
}

// QuotaValues returns the limits of UserQuotaLimits by the API's names, those of networks among
// them: they are -1 unless they are set.
func QuotaValues(r state.Reader, p structs.ProjectID, u structs.UserID) map[string]int64 {
	values := DefaultQuotaValues(r)
	maps.Copy(values, GetQuota(r, p, "").Named())
	maps.Copy(values, unifiedQuotas(r, p))
	if u != "" {
		maps.Copy(values, GetQuota(r, p, u).Named())
	}
	return values
}

// DefaultQuotaValues returns DefaultQuotaLimits by the API's names, with those of networks.
func DefaultQuotaValues(r state.Reader) map[string]int64 {
	return QuotaClassValues(r, DefaultQuotaClass)
}

// QuotaClassValues returns a class's limits by the API's names; what it does not set is as the
// cluster's settings have it.
func QuotaClassValues(r state.Reader, name string) map[string]int64 {
	l := settings.GetClusterSettings(r).DefaultQuota
	values := map[string]int64{}
	for _, n := range settings.QuotaNames() {
		values[n] = *l.Limit(n)
	}
	for _, n := range settings.NetworkQuotas {
		values[n] = -1
	}
	if c := GetQuotaClass(r, name); c != nil {
		maps.Copy(values, c.Set)
	}
	if name == DefaultQuotaClass {
		maps.Copy(values, registeredQuotas(r))
	}
	return values
}

// GetQuotaUsage returns what a project uses.
func GetQuotaUsage(r state.Reader, p structs.ProjectID) QuotaUsage {
	if u := quotaUsageTable.Get(r, string(p)); u != nil {
		return *u
	}
	return QuotaUsage{ProjectID: p}
}

// UserQuotaUsage returns what one user uses of a project. It counts the project's instances: few
// users have limits of their own, and of the others nobody asks.
func UserQuotaUsage(r state.Reader, p structs.ProjectID, u structs.UserID) QuotaUsage {
	used := QuotaUsage{ProjectID: p}
	for i := range Instances(r, p) {
		if i.UserID == u {
			n, cores, memory := Holds(r, i)
			used.Instances += n
			used.Cores += cores
			used.MemoryMiB += memory
		}
	}
	return used
}

// QuotaRoom returns, for instances, cores and memory, the limit and usage that leave less room: the
// project's or, where the user has limits of his own, the user's.
func QuotaRoom(r state.Reader, p structs.ProjectID, u structs.UserID) (settings.QuotaLimits, QuotaUsage) {
	limits, used := GetQuotaLimits(r, p), GetQuotaUsage(r, p)
	if u == "" || GetQuota(r, p, u) == nil {
		return limits, used
	}
	own, usedByUser := UserQuotaLimits(r, p, u), UserQuotaUsage(r, p, u)
	for _, x := range []struct {
		limit, used   *int64
		limit2, used2 int64
	}{{&limits.Instances, &used.Instances, own.Instances, usedByUser.Instances},
		{&limits.Cores, &used.Cores, own.Cores, usedByUser.Cores},
		{&limits.MemoryMiB, &used.MemoryMiB, own.MemoryMiB, usedByUser.MemoryMiB}} {
		if x.limit2 >= 0 && (*x.limit < 0 || x.limit2-x.used2 < *x.limit-*x.used) {
			*x.limit, *x.used = x.limit2, x.used2
		}
	}
	return limits, used
}

// QuotaAllows returns how many instances like model, up to most, the quotas of its project and user
// have room for.
func QuotaAllows(r state.Reader, model *Instance, most int64) int64 {
	limits, used := QuotaRoom(r, model.ProjectID, model.UserID)
	for _, l := range []struct{ limit, used, each int64 }{
		{limits.Instances, used.Instances, 1}, {limits.Cores, used.Cores, int64(model.Flavor.VCPUs)},
		{limits.MemoryMiB, used.MemoryMiB, model.Flavor.MemoryMiB}} {
		if l.limit >= 0 && l.each > 0 {
			most = min(most, max(0, (l.limit-l.used)/l.each))
		}
	}
	return most
}

// ServerGroupCount returns how many server groups a project has, or with a user those that the user
// made in it.
func ServerGroupCount(r state.Reader, p structs.ProjectID, u structs.UserID) int64 {
	n := int64(0)
	for g := range ServerGroups(r, p) {
		if u == "" || g.UserID == u {
			n++
		}
	}
	return n
}

// QuotaInUse returns how much is used of the limits that are counted, by the API's names, by a
// project or by a user in it. Limits that hold for something else than a project (of one instance,
// one request, one user) are not in it.
func QuotaInUse(r state.Reader, p structs.ProjectID, u structs.UserID) map[string]int64 {
	used := GetQuotaUsage(r, p)
	if u != "" {
		used = UserQuotaUsage(r, p, u)
	}
	return map[string]int64{"instances": used.Instances, "cores": used.Cores, "ram": used.MemoryMiB,
		"server_groups": ServerGroupCount(r, p, u)}
}

// PutQuota writes a project's limits, or a user's in it.
func PutQuota(t *state.Txn, v *Quota) { quotaTable.Put(t, v) }

// DeleteQuota removes a project's limits, or a user's in it; ones that are not there are no error.
func DeleteQuota(t *state.Txn, v *Quota) { quotaTable.Delete(t, quotaKey(v)...) }

// PutQuotaClass writes a quota class.
func PutQuotaClass(t *state.Txn, v *QuotaClass) { quotaClassTable.Put(t, v) }

// AddQuotaUsage adds instances, cores and memory (negative to give back) to a project's usage.
func AddQuotaUsage(t *state.Txn, p structs.ProjectID, instances, cores, memoryMiB int64) {
	u := GetQuotaUsage(t, p)
	u.Instances += instances
	u.Cores += cores
	u.MemoryMiB += memoryMiB
	quotaUsageTable.Put(t, &u)
}

// quotaKey returns the key of a quota: its project, then its user if it has one.
func quotaKey(v *Quota) []string {
	if v.UserID != "" {
		return []string{string(v.ProjectID), string(v.UserID)}
	}
	return []string{string(v.ProjectID)}
}

// QuotaSet writes a project's limits.
var QuotaSet = fsm.RegisterOnce(18, "quota-set", func(tx *state.Txn, r *QuotaSetRequest) (fsm.None, error) {
	PutQuota(tx, &r.Quota)
	return fsm.None{}, nil
})

// QuotaUpdate sets some of a project's limits, or of a user's in it.
var QuotaUpdate = fsm.RegisterOnce(32, "quota-update", func(tx *state.Txn, r *QuotaUpdateRequest) (fsm.None, error) {
	if !r.Force {
		if err := checkLimits(tx, r); err != nil {
			return fsm.None{}, err
		}
	}
	if len(r.Set) == 0 {
		return fsm.None{}, nil
	}
	q := Quota{ProjectID: r.ProjectID, UserID: r.UserID, Set: map[string]int64{}}
	maps.Copy(q.Set, GetQuota(tx, r.ProjectID, r.UserID).Named())
	maps.Copy(q.Set, r.Set)
	PutQuota(tx, &q)
	return fsm.None{}, nil
})

// checkLimits refuses limits below what is used. A project's limit is also not below the sum of its
// users' limits, and a user's is not above what the others leave of the project's.
func checkLimits(tx *state.Txn, r *QuotaUpdateRequest) error {
	values, used := QuotaValues(tx, r.ProjectID, ""), QuotaInUse(tx, r.ProjectID, r.UserID)
	for _, name := range slices.Sorted(maps.Keys(r.Set)) {
		limit, least, most := r.Set[name], used[name], int64(-1)
		given := int64(0) // to users
		for q := range Quotas(tx, r.ProjectID) {
			if q.UserID != "" && q.UserID != r.UserID {
				given += max(0, q.Named()[name])
			}
		}
		switch {
		case values[name] < 0: // the project has no limit, so nothing is shared out
		case r.UserID != "":
			most = max(0, values[name]-given)
		default:
			least = max(least, given)
		}
		if limit >= 0 && limit < least {
			return structs.Errorf(structs.KindInvalid,
				"Quota limit %d for %s must be greater than or equal to already used and reserved %d.", limit, name,
				least)
		}
		if most >= 0 && (limit < 0 || limit > most) {
			return structs.Errorf(structs.KindInvalid, "Quota limit %d for %s must be less than or equal to %d.", limit,
				name, most)
		}
	}
	return nil
}

// QuotaDelete takes a project, or a user in it, back to the limits that hold without own ones.
var QuotaDelete = fsm.RegisterOnce(33, "quota-delete", func(tx *state.Txn, r *QuotaDeleteRequest) (fsm.None, error) {
	var gone []*Quota
	for q := range Quotas(tx, r.ProjectID) {
		if r.UserID == "" || q.UserID == r.UserID {
			gone = append(gone, q)
		}
	}
	for _, q := range gone {
		DeleteQuota(tx, q)
	}
	return fsm.None{}, nil
})

// QuotaClassUpdate sets some of a quota class's limits.
var QuotaClassUpdate = fsm.RegisterOnce(34, "quota-class-update",
	func(tx *state.Txn, r *QuotaClassUpdateRequest) (fsm.None, error) {
		if len(r.Set) == 0 {
			return fsm.None{}, nil
		}
		c := QuotaClass{Name: r.Name, Set: map[string]int64{}}
		if old := GetQuotaClass(tx, r.Name); old != nil {
			maps.Copy(c.Set, old.Set)
		}
		maps.Copy(c.Set, r.Set)
		PutQuotaClass(tx, &c)
		return fsm.None{}, nil
	})

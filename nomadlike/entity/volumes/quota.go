package volumes

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/quota"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Names of the quotas, as in the Block Storage API. The first three also exist for each type.
const (
	QuotaVolumes         = "volumes"
	QuotaSnapshots       = "snapshots"
	QuotaGigabytes       = "gigabytes" // of volumes and snapshots
	QuotaVolumeSize      = "per_volume_gigabytes"
	QuotaBackups         = "backups"
	QuotaBackupGigabytes = "backup_gigabytes"
	QuotaGroups          = "groups"
)

// DefaultClass stands for a project in the quota that all projects inherit.
const DefaultClass structs.ProjectID = ""

// defaultQuotas are Cinder's. -1 and a missing name are unlimited.
var defaultQuotas = map[string]int64{QuotaVolumes: 10, QuotaSnapshots: 10, QuotaGigabytes: 1000, QuotaVolumeSize: -1,
	QuotaBackups: 10, QuotaBackupGigabytes: 1000, QuotaGroups: 10}

// TypeQuota returns the name of a type's quota in the state. It has the id, because a type can be
// renamed.
func TypeQuota(name string, t structs.VolumeTypeID) string { return name + "/" + string(t) }

// amounts has the limits that were set for a project, or its usage.
type amounts struct {
	structs.Meta
	ProjectID structs.ProjectID `codec:"p"`
	Of        map[string]int64  `codec:"n"`
}

func amountsID(v *amounts) []string { return []string{string(v.ProjectID)} }

var (
	quotaTable = state.NewTable("volume_quotas", amountsID)
	usageTable = state.NewTable("volume_usages", amountsID)
)

// QuotaLimits returns the limits of a project. Those of types are missing unless they were set.
func QuotaLimits(r state.Reader, p structs.ProjectID) map[string]int64 { return limitsOf(r, p).All() }

func limitsOf(r state.Reader, p structs.ProjectID) quota.Limits {
	limits := quota.Limits{defaultQuotas}
	for _, id := range []structs.ProjectID{DefaultClass, p} {
		if q := quotaTable.Get(r, string(id)); q != nil {
			limits = append(limits, q.Of)
		}
	}
	return limits
}

// QuotaUsage returns how much a project uses. The caller must not change the result.
func QuotaUsage(r state.Reader, p structs.ProjectID) map[string]int64 {
	if u := usageTable.Get(r, string(p)); u != nil {
		return u.Of
	}
	return nil
}

// charge is what a record takes of one quota.
type charge struct {
	name string
	n    int64
}

func typeCharge(t structs.VolumeTypeID, name string, count, gib int64) []charge {
	return []charge{{name, count}, {QuotaGigabytes, gib},
		{TypeQuota(name, t), count}, {TypeQuota(QuotaGigabytes, t), gib}}
}

// charge counts a volume that is being retyped for both types.
func (v *Volume) charge() []charge {
	charges := typeCharge(v.TypeID, QuotaVolumes, 1, v.PromisedGiB())
	if v.Move != nil && v.Move.TypeID != v.TypeID {
		charges = append(charges, v.chargeOfType(v.Move.TypeID)...)
	}
	return charges
}

// chargeOfType returns what the volume would take of the quotas of a type alone.
func (v *Volume) chargeOfType(t structs.VolumeTypeID) []charge {
	return typeCharge(t, QuotaVolumes, 1, v.PromisedGiB())[2:]
}

func (s *Snapshot) charge() []charge { return typeCharge(s.TypeID, QuotaSnapshots, 1, s.SizeGiB) }

func (b *Backup) charge() []charge {
	return []charge{{QuotaBackups, 1}, {QuotaBackupGigabytes, b.SizeGiB}}
}

// addUsage adds charges to the usage of a project, or with the sign -1 subtracts them.
func addUsage(tx *state.Txn, p structs.ProjectID, charges []charge, sign int64) {
	u := &amounts{ProjectID: p, Of: map[string]int64{}}
	maps.Copy(u.Of, QuotaUsage(tx, p))
	for _, c := range charges {
		if u.Of[c.name] += sign * c.n; u.Of[c.name] == 0 {
			delete(u.Of, c.name)
		}
	}
	if len(u.Of) == 0 {
		usageTable.Delete(tx, string(p))
		return
	}
	usageTable.Put(tx, u)
}

// checkQuota returns KindQuota if a project has no room for the charges.
func checkQuota(r state.Reader, p structs.ProjectID, charges []charge) error {
	return checkUsage(r, p, QuotaUsage(r, p), charges)
}

// checkUsage is checkQuota for a given usage.
func checkUsage(r state.Reader, p structs.ProjectID, used map[string]int64, charges []charge) error {
	limits := limitsOf(r, p)
	for _, c := range charges {
		if c.n > 0 && !limits.Allow(c.name, used[c.name]+c.n) {
			return overQuota(r, c, limits.Of(c.name), used[c.name])
		}
	}
	return nil
}

// CheckRoom returns KindQuota if a project has no room for more volumes of a type, and more GiB in them.
func CheckRoom(r state.Reader, p structs.ProjectID, t structs.VolumeTypeID, count, gib int64) error {
	return checkQuota(r, p, typeCharge(t, QuotaVolumes, count, gib))
}

// overQuota returns Cinder's refusal, which begins with the name of its exception.
func overQuota(r state.Reader, c charge, limit, used int64) error {
	resource, typeID, _ := strings.Cut(c.name, "/")
	name := resource
	if t := GetType(r, structs.VolumeTypeID(typeID)); t != nil {
		name += "_" + t.Name
	}
	size := fmt.Sprintf("exceeds allowed %s quota. Requested %dG, quota is %dG and %dG has been consumed.", name, c.n,
		limit, used)
	count := fmt.Sprintf("Maximum number of %s allowed (%d) exceeded for quota '%s'.", resource, limit, name)
	return structs.Errorf(structs.KindQuota, "%s", map[string]string{
		QuotaVolumes:         "VolumeLimitExceeded: " + count,
		QuotaSnapshots:       "SnapshotLimitExceeded: " + count,
		QuotaGroups:          "GroupLimitExceeded: " + count,
		QuotaBackups:         "BackupLimitExceeded: " + count,
		QuotaGigabytes:       "VolumeSizeExceedsAvailableQuota: Requested volume or snapshot " + size,
		QuotaBackupGigabytes: "VolumeBackupSizeExceedsAvailableQuota: Requested backup " + size,
	}[resource])
}

// checkSize returns an error if a project may not have a volume of that size.
func checkSize(r state.Reader, p structs.ProjectID, sizeGiB int64) error {
	if sizeGiB > math.MaxInt32 { // as the API's schemas; sums of larger sizes could overflow
		return Invalid("input received", "Volume size %d is too large (want at most %d).", sizeGiB, math.MaxInt32)
	}
	if limits := limitsOf(r, p); !limits.Allow(QuotaVolumeSize, sizeGiB) {
		return structs.Errorf(structs.KindQuota, "VolumeSizeExceedsLimit: Requested volume size %dG is larger than "+
			"maximum allowed limit %dG.", sizeGiB, limits.Of(QuotaVolumeSize))
	}
	return nil
}

// QuotaNames returns the names of all quotas in the state by their names in the API. Those of a
// type are included if the function accepts it.
func QuotaNames(r state.Reader, include func(*Type) bool) map[string]string {
	names := map[string]string{}
	for t := range Types(r) {
		for _, name := range perType {
			if include(t) {
				names[name+"_"+t.Name] = TypeQuota(name, t.ID)
			}
		}
	}
	for name := range defaultQuotas { // order-free: fills a map
		names[name] = name
	}
	return names
}

// perType are the quotas that also exist for each type.
var perType = []string{QuotaVolumes, QuotaSnapshots, QuotaGigabytes}

// QuotaRequest sets limits of a project or of DefaultClass, by their names in the API. An unknown
// name and a limit below the project's usage are KindInvalid. Reset first returns to the inherited
// limits.
type QuotaRequest struct {
	ProjectID structs.ProjectID `codec:"p"`
	Limits    map[string]int64  `codec:"l,omitempty"`
	Reset     bool              `codec:"r,omitempty"`
}

// QuotaSet sets limits.
var QuotaSet = register(329, "volume-quota-set", func(tx *state.Txn, r *QuotaRequest) (fsm.None, error) {
	limits := map[string]int64{}
	if old := quotaTable.Get(tx, string(r.ProjectID)); old != nil && !r.Reset {
		maps.Copy(limits, old.Of)
	}
	names, used := QuotaNames(tx, func(*Type) bool { return true }), QuotaUsage(tx, r.ProjectID)
	for _, key := range slices.Sorted(maps.Keys(r.Limits)) {
		name, limit := names[key], r.Limits[key]
		switch {
		case name == "":
			return fsm.None{}, structs.Errorf(structs.KindInvalid, "Bad key(s) in quota set: %s", key)
		case limit != -1 && limit < used[name]:
			return fsm.None{}, structs.Errorf(structs.KindInvalid, "Quota %s limit must be equal or greater than "+
				"existing resources. Current usage is %d and the requested limit is %d.", key, used[name], limit)
		}
		limits[name] = limit
	}
	putLimits(tx, r.ProjectID, limits)
	return fsm.None{}, nil
})

func putLimits(tx *state.Txn, p structs.ProjectID, limits map[string]int64) {
	if len(limits) == 0 {
		quotaTable.Delete(tx, string(p))
		return
	}
	quotaTable.Put(tx, &amounts{ProjectID: p, Of: limits})
}

// dropTypeQuotas removes the limits of a type from all projects.
func dropTypeQuotas(tx *state.Txn, t structs.VolumeTypeID) {
	for _, q := range slices.Collect(quotaTable.All(tx)) {
		limits := maps.Clone(q.Of)
		for _, name := range perType {
			delete(limits, TypeQuota(name, t))
		}
		if len(limits) < len(q.Of) {
			putLimits(tx, q.ProjectID, limits)
		}
	}
}

// typeUsed reports whether any project uses one of the quotas of a type.
func typeUsed(r state.Reader, t structs.VolumeTypeID, name string) bool {
	for u := range usageTable.All(r) {
		if u.Of[TypeQuota(name, t)] > 0 {
			return true
		}
	}
	return false
}

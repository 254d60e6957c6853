package volumes

import (
	"fmt"
	"maps"
	"strings"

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
func QuotaLimits(r state.Reader, p structs.ProjectID) map[string]int64 {
	limits := maps.Clone(defaultQuotas)
	for _, id := range []structs.ProjectID{DefaultClass, p} {
		if q := quotaTable.Get(r, string(id)); q != nil {
			maps.Copy(limits, q.Of)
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

func (v *Volume) charge() []charge { return typeCharge(v.TypeID, QuotaVolumes, 1, v.PromisedGiB()) }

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
	limits, used := QuotaLimits(r, p), QuotaUsage(r, p)
	for _, c := range charges {
		if limit, set := limits[c.name]; set && limit >= 0 && c.n > 0 && used[c.name]+c.n > limit {
			return overQuota(r, c, limit, used[c.name])
		}
	}
	return nil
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
		QuotaBackups:         "BackupLimitExceeded: " + count,
		QuotaGigabytes:       "VolumeSizeExceedsAvailableQuota: Requested volume or snapshot " + size,
		QuotaBackupGigabytes: "VolumeBackupSizeExceedsAvailableQuota: Requested backup " + size,
	}[resource])
}

// checkSize returns KindQuota if a project may not have a volume of that size.
func checkSize(r state.Reader, p structs.ProjectID, sizeGiB int64) error {
	if limit := QuotaLimits(r, p)[QuotaVolumeSize]; limit >= 0 && sizeGiB > limit {
		return structs.Errorf(structs.KindQuota, "VolumeSizeExceedsLimit: Requested volume size %dG is larger than "+
			"maximum allowed limit %dG.", sizeGiB, limit)
	}
	return nil
}

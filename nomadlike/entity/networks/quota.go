package networks

import (
	"iter"
	"maps"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/quota"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Names of the quotas, as in the Network API.
const (
	QuotaNetwork    = "network"
	QuotaSubnet     = "subnet"
	QuotaPort       = "port"
	QuotaRouter     = "router"
	QuotaFloatingIP = "floatingip"
	QuotaGroup      = "security_group"
	QuotaRule       = "security_group_rule"
	QuotaBalancer   = "loadbalancer"
)

// defaultQuotas are the limits of projects without limits of their own. -1 is unlimited.
var defaultQuotas = map[string]int64{QuotaNetwork: 100, QuotaSubnet: 100, QuotaPort: 500, QuotaRouter: 10,
	QuotaFloatingIP: 50, QuotaGroup: 10, QuotaRule: 100, QuotaShare: 10, QuotaSubnetPool: -1, QuotaTrunk: -1,
	QuotaBalancer: 10}

// DefaultQuotas returns the limits of projects without limits of their own.
func DefaultQuotas() map[string]int64 { return maps.Clone(defaultQuotas) }

// Quota has the limits that were set for a project. It inherits the others.
type Quota struct {
	structs.Meta
	ProjectID structs.ProjectID `codec:"p"`
	Limits    map[string]int64  `codec:"l"`
}

// usage is how much of each quota a project uses.
type usage struct {
	structs.Meta
	ProjectID structs.ProjectID `codec:"p"`
	Used      map[string]int64  `codec:"u"`
	Deleted   bool              `codec:"del,omitempty"` // the project is deleted, and some resources are in use
}

// none reports whether the project uses nothing.
func (u *usage) none() bool {
	for _, n := range u.Used { // order-free: any of them decides
		if n != 0 {
			return false
		}
	}
	return true
}

// QuotaSetRequest sets some limits of a project. Without Force, a limit below the usage is
// KindInvalid.
type QuotaSetRequest struct {
	ProjectID structs.ProjectID `codec:"p"`
	Limits    map[string]int64  `codec:"l"`
	Force     bool              `codec:"f,omitempty"`
}

// QuotaResetRequest removes the limits of a project. KindNotFound: it has none.
type QuotaResetRequest struct {
	ProjectID structs.ProjectID `codec:"p"`
}

var (
	quotaTable = state.NewTable("network_quotas", func(v *Quota) []string { return []string{string(v.ProjectID)} })
	usageTable = state.NewTable("network_usages", func(v *usage) []string { return []string{string(v.ProjectID)} })
)

// Quotas iterates over the projects with limits of their own.
func Quotas(r state.Reader) iter.Seq[*Quota] { return quotaTable.All(r) }

// QuotaLimits returns the limits of a project.
func QuotaLimits(r state.Reader, p structs.ProjectID) map[string]int64 { return limitsOf(r, p).All() }

func limitsOf(r state.Reader, p structs.ProjectID) quota.Limits {
	if q := quotaTable.Get(r, string(p)); q != nil {
		return quota.Limits{defaultQuotas, q.Limits}
	}
	return quota.Limits{defaultQuotas}
}

// QuotaUsage returns how much a project uses.
func QuotaUsage(r state.Reader, p structs.ProjectID) map[string]int64 {
	used := map[string]int64{}
	for name := range defaultQuotas { // order-free: it fills a map
		used[name] = 0
	}
	maps.Copy(used, usageOf(r, p))
	return used
}

// usageOf is QuotaUsage without the quotas that are unused. The result may be nil, and must not be
// changed.
func usageOf(r state.Reader, p structs.ProjectID) map[string]int64 {
	if u := usageTable.Get(r, string(p)); u != nil {
		return u.Used
	}
	return nil
}

// CheckQuota returns ReasonOverQuota if a project cannot have n more of a resource. Resources
// without a project, such as the ports of floating IPs, count in no quota.
func CheckQuota(r state.Reader, p structs.ProjectID, name string, n int64) error {
	if p != "" && !limitsOf(r, p).Allow(name, usageOf(r, p)[name]+n) {
		return errorf(ReasonOverQuota, "Quota exceeded for resources: ['%s'].", name)
	}
	return nil
}

// takeQuota adds n to the usage of a project, or fails with ReasonOverQuota.
func takeQuota(tx *state.Txn, p structs.ProjectID, name string, n int64) error {
	if err := CheckQuota(tx, p, name, n); err != nil {
		return err
	}
	addUsage(tx, p, name, n)
	return nil
}

// addUsage adds n, which may be negative, to the usage of a project.
func addUsage(tx *state.Txn, p structs.ProjectID, name string, n int64) {
	if p == "" || n == 0 {
		return
	}
	u := &usage{ProjectID: p, Used: map[string]int64{}}
	if old := usageTable.Get(tx, string(p)); old != nil {
		maps.Copy(u.Used, old.Used)
		u.Deleted = old.Deleted
	}
	u.Used[name] += n
	usageTable.Put(tx, u)
}

// QuotaSet sets limits of a project.
var QuotaSet = fsm.RegisterOnce(116, "network-quota-set", func(tx *state.Txn, r *QuotaSetRequest) (fsm.None, error) {
	used := QuotaUsage(tx, r.ProjectID)
	q := &Quota{ProjectID: r.ProjectID, Limits: map[string]int64{}}
	if old := quotaTable.Get(tx, string(r.ProjectID)); old != nil {
		maps.Copy(q.Limits, old.Limits)
	}
	for _, name := range quotaNames() {
		n, set := r.Limits[name]
		if !set {
			continue
		}
		if n >= 0 && n < used[name] && !r.Force {
			return fsm.None{}, errorf(ReasonInvalidInput, "Invalid input for operation: Quota limit %d for %s must be "+
				"greater than or equal to already used %d. Set force to allow less.", n, name, used[name])
		}
		q.Limits[name] = n
	}
	quotaTable.Put(tx, q)
	return fsm.None{}, nil
})

// QuotaReset removes the limits of a project.
var QuotaReset = fsm.RegisterOnce(117, "network-quota-reset",
	func(tx *state.Txn, r *QuotaResetRequest) (fsm.None, error) {
		if quotaTable.Delete(tx, string(r.ProjectID)) == nil {
			return fsm.None{}, errorf("TenantQuotaNotFound", "Quota for project %s could not be found.",
				r.ProjectID)
		}
		return fsm.None{}, nil
	})

func quotaNames() []string {
	return []string{QuotaNetwork, QuotaSubnet, QuotaPort, QuotaRouter, QuotaFloatingIP, QuotaGroup, QuotaRule,
		QuotaBalancer, QuotaShare, QuotaSubnetPool, QuotaTrunk}
}

package networks

import (
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

func init() {
	identities.OnProjectPurge(dropProject)
	identities.OnProjectDelete(releaseProject)
}

// releaseProject removes the unused resources of a deleted project. Its addresses, routers and load balancers stay
// until a purge, as does all that its instances use.
func releaseProject(tx *state.Txn, id structs.ProjectID) {
	if !settings.Reached(tx, fsm.FormatKeeping) {
		return
	}
	if !hasLasting(tx, id) {
		dropProject(tx, id)
		return
	}
	if u := usageTable.Get(tx, string(id)); u != nil {
		usageTable.Put(tx, &usage{ProjectID: id, Used: u.Used, Deleted: true})
	}
	sweep(tx, id)
}

// hasLasting reports whether a project has anything that only a purge may remove.
func hasLasting(r state.Reader, id structs.ProjectID) bool {
	for range ProjectFloatingIPs(r, id) {
		return true
	}
	for range ProjectRouters(r, id) {
		return true
	}
	for range ProjectBalancers(r, id) {
		return true
	}
	for p := range ProjectPorts(r, id) {
		if p.OfInstance {
			return true
		}
	}
	return false
}

// dropProject removes the resources of a project that no instance uses. The others go when their last user does:
// see sweepAfter.
func dropProject(tx *state.Txn, id structs.ProjectID) {
	ports := slices.Collect(ProjectPorts(tx, id))
	dropBalancers(tx, id)
	for _, f := range slices.Collect(ProjectFloatingIPs(tx, id)) {
		DeleteFloatingIP(tx, f)
	}
	for _, v := range slices.Collect(ProjectRouters(tx, id)) {
		for _, f := range slices.Collect(routerFloatingIPs(tx, v.ID)) { // of other projects
			disassociate(tx, f, f.UpdatedAt)
		}
		deleteRouter(tx, v)
	}
	dropAddressGroups(tx, id) // here too, because sweep skips a project that has only address groups
	dropPools(tx, id)
	if !settings.Reached(tx, fsm.FormatVersions) { // later formats leave these shares to their owners
		dropShares(tx, "target", string(id))
	}
	handOverShares(tx, id)
	dropFromZones(tx, id)
	dropQoSPolicies(tx, id)
	quotaTable.Delete(tx, string(id))
	if u := usageTable.Get(tx, string(id)); u != nil {
		usageTable.Put(tx, &usage{ProjectID: id, Used: u.Used, Deleted: true})
	}
	sweep(tx, id)
	for _, p := range ports {
		if n := GetNetwork(tx, p.NetworkID); n != nil && n.ProjectID != id {
			sweep(tx, n.ProjectID)
		}
	}
}

// sweepAfter removes what deleted projects kept only for a port that was just released or removed.
func sweepAfter(tx *state.Txn, p *Port) {
	sweep(tx, p.ProjectID)
	if n := GetNetwork(tx, p.NetworkID); n != nil {
		sweep(tx, n.ProjectID)
	}
}

// inUse reports whether an instance, a host or a service has the port. DeviceID does not tell,
// because users can write any text into it.
func (p *Port) inUse() bool {
	return p.OfInstance || p.Hostname != "" || p.Binding.Bound() || p.Managed()
}

// sweep removes the unused resources of a project if it is deleted.
func sweep(tx *state.Txn, id structs.ProjectID) {
	if u := usageTable.Get(tx, string(id)); u == nil || !u.Deleted || identities.GetProject(tx, id) != nil {
		return
	}
	dropUnused(tx, id)
}

// PurgeProject removes the resources of a project that no instance and no other project uses. That
// includes the ports that an administrator has bound to a host, and the shares with the project.
func PurgeProject(tx *state.Txn, id structs.ProjectID) {
	dropShares(tx, "target", string(id))
	if usageTable.Get(tx, string(id)) == nil {
		return
	}
	dropBalancers(tx, id)
	for _, v := range slices.Collect(ProjectTrunks(tx, id)) {
		if !GetPort(tx, v.PortID).OfInstance {
			deleteTrunk(tx, v, v.UpdatedAt)
		}
	}
	for _, p := range slices.Collect(ProjectPorts(tx, id)) {
		if !p.OfInstance && !p.Managed() && p.TrunkID == "" {
			deletePort(tx, p)
		}
	}
	handOverRules(tx, id)
	dropUnused(tx, id)
}

// handOverRules gives the rules that a project has in the security groups of others to their owners. Administrators
// make such rules, and instances may depend on them.
func handOverRules(tx *state.Txn, id structs.ProjectID) {
	for _, old := range slices.Collect(ProjectSecurityGroupRules(tx, id)) {
		rule := *old
		rule.ProjectID = GetSecurityGroup(tx, rule.GroupID).ProjectID
		if rule.ProjectID != id {
			ruleTable.Put(tx, &rule)
			addUsage(tx, id, QuotaRule, -1)
			addUsage(tx, rule.ProjectID, QuotaRule, 1)
		}
	}
}

func dropUnused(tx *state.Txn, id structs.ProjectID) {
	dropTrunks(tx, id)
	for _, p := range slices.Collect(ProjectPorts(tx, id)) {
		if !p.inUse() {
			deletePort(tx, p)
		}
	}
	for _, n := range slices.Collect(ProjectNetworks(tx, id)) {
		if !hasPort(tx, n.ID, func(p *Port) bool { return !p.ownService() }) {
			deleteNetwork(tx, n)
		}
	}
	for _, g := range slices.Collect(ProjectSecurityGroups(tx, id)) {
		if !groupInUse(tx, g.ID) {
			deleteGroup(tx, g)
		}
	}
	dropAddressGroups(tx, id)
	dropPools(tx, id)
	dropQoSPolicies(tx, id)
	if usageTable.Get(tx, string(id)).none() {
		usageTable.Delete(tx, string(id))
	}
}

// dropAddressGroups removes the address groups of a project that no rule names.
func dropAddressGroups(tx *state.Txn, id structs.ProjectID) {
	for _, g := range slices.Collect(ProjectAddressGroups(tx, id)) {
		if !addressGroupInUse(tx, g.ID) {
			unshare(tx, g.ID)
			addressGroupTable.Delete(tx, string(g.ID))
		}
	}
}

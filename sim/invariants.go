package sim

import (
	"fmt"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/moves"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/scheduler"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// invariant names a promise, and appears in the last line of a failed run.
type invariant string

// Invariants that are checked at each change of a guest, or at each read.
const (
	// An instance has at most one running or paused guest anywhere. That does not hold for a host that
	// loses its lease while an operator wrongly declares it off.
	oneRunningGuest invariant = "one-running-guest"
	// The last guest of an instance is destroyed only if a user has asked for that.
	noGuestLost invariant = "no-guest-lost"
	// A read has everything that any user wrote or read before.
	readsNeverGoBack invariant = "reads-never-go-back"
)

// Invariants that are checked at each log entry.
const (
	// Claims equal what is placed, add up to the host's usage, and fit its capacity.
	claimsMatch invariant = "claims-match-placement"
	// The members of a server group keep its policy on the hosts where they are, and on all where their moves
	// can end.
	groupsHold invariant = "groups-keep-policy"
	// A project's usage is the sum of its instances.
	quotaMatches invariant = "quota-matches-instances"
	// No two ports share an address. At the end, all other addresses of the pool can be taken.
	addressesUnique invariant = "addresses-unique"
	// The ports of an idle instance are bound to its host, and a deleted one leaves none.
	portsFollow invariant = "ports-follow-instances"
	// No command that is not idempotent succeeds twice, and no operation begins again.
	appliedOnce invariant = "no-write-twice"
	// A busy instance has an operation with a deadline. After the faults, no step outlasts its
	// deadline, and all operations end.
	operationsEnd invariant = "operations-end"
)

// Invariants that are checked at the end.
const (
	// Every acknowledged write is in the final log.
	nothingLost invariant = "no-write-lost"
	// Every server and every snapshot has the hash of the replayed log. So has one snapshot with the
	// rest of the log.
	sameState invariant = "same-state"
	// Guests run where the state says so, or are listed as orphans. Instances whose placement a restore
	// has taken back are left out: an operator must adopt their guests.
	guestsMatch invariant = "guests-match-state"
	// All servers become healthy and all hosts up, without an operator.
	recovers invariant = "cluster-recovers"
)

// verify reports whether err is nil. Otherwise it ends the run and its trace with a violation.
func (w *world) verify(i invariant, err error) bool {
	if err != nil {
		w.trace.printf("VIOLATION", "%s: %v", i, err)
		w.trace.close()
		w.end(fmt.Errorf("%s: %w", i, err))
	}
	return err == nil
}

// checkClaims notes orphans in found. They take room on their hosts whether there is any or not,
// also after their adoption.
func checkClaims(r state.Reader, found map[structs.InstanceID]structs.HostID) error {
	scheduled := map[structs.HostID]instances.Resources{}
	used, placed := map[structs.HostID]instances.Resources{}, map[structs.InstanceID]bool{}
	for c := range instances.AllClaims(r) {
		used[c.HostID] = used[c.HostID].Add(c.Resources)
		if found[c.InstanceID] != c.HostID {
			scheduled[c.HostID] = scheduled[c.HostID].Add(c.Resources)
		}
		ins := instances.GetInstance(r, c.InstanceID)
		if ins == nil || ins.Deleted() {
			return fmt.Errorf("%s does not exist, but has a claim on %s", c.InstanceID, c.HostID)
		}
		needs := scheduler.ResourcesWith(&ins.Flavor, ins.Assignment(r))
		if ins.MigrationID == "" && (c.HostID != ins.HostID || c.Resources != needs) {
			return fmt.Errorf("%s needs %v on %q, but claims %v on %s", ins.ID, needs, ins.HostID, c.Resources,
				c.HostID)
		}
		placed[ins.ID] = placed[ins.ID] || c.HostID == ins.HostID && needs.Fits(c.Resources)
	}
	for ins := range instances.AllInstances(r) {
		if ins.HostID != "" && !placed[ins.ID] {
			return fmt.Errorf("%s is on %s without a claim for its flavor", ins.ID, ins.HostID)
		}
	}
	orphans := map[structs.HostID]instances.Resources{}
	for o := range instances.Orphans(r) {
		orphans[o.HostID] = orphans[o.HostID].Add(o.Used)
		found[o.Guest.InstanceID] = o.HostID
	}
	for o := range instances.KeptOrphans(r) {
		orphans[o.HostID] = orphans[o.HostID].Add(o.Used)
	}
	cluster := settings.GetClusterSettings(r)
	for u := range instances.HostUsages(r) {
		capacity := instances.GetHost(r, u.HostID).Capacity(cluster)
		if u.Used != used[u.HostID].Add(orphans[u.HostID]) || !scheduled[u.HostID].Fits(capacity) ||
			u.Building < 0 {
			return fmt.Errorf("%s has claims of %v, a usage of %v with %d builds, and a capacity of %v", u.HostID,
				used[u.HostID], u.Used, u.Building, capacity)
		}
	}
	return nil
}

// leftHost is a host that an affinity group has had to leave. Members stay there if it returns before they move.
type leftHost struct {
	group structs.ServerGroupID
	host  structs.HostID
}

// checkGroups checks the policies of server groups, and adds to left.
func checkGroups(r state.Reader, left map[leftHost]bool) error {
	for g := range instances.AllServerGroups(r) {
		members, placed := map[structs.HostID][]structs.InstanceID{}, 0
		for ins := range instances.GroupMembers(r, g.ID) {
			hosts := []structs.HostID{ins.HostID}
			if m := instances.OpenMigration(r, ins); m.Open() {
				hosts = append(hosts, m.SourceID, m.DestID)
			}
			for _, h := range hosts {
				if g.Policy == instances.PolicyAffinity && moves.MustLeave(r, ins, h) {
					left[leftHost{g.ID, h}] = true
				}
				if h == "" || left[leftHost{g.ID, h}] || slices.Contains(members[h], ins.ID) {
					continue
				}
				members[h] = append(members[h], ins.ID)
				if g.Policy == instances.PolicyAntiAffinity && int64(len(members[h])) > g.PerHost() {
					return fmt.Errorf("%s has %v on %s, but allows %d", g.ID, members[h], h, g.PerHost())
				}
			}
			if ins.HostID != "" && !left[leftHost{g.ID, ins.HostID}] {
				placed++
			}
		}
		if g.Policy == instances.PolicyAffinity && placed > 1 && len(members) > 1 {
			return fmt.Errorf("%s has its members on several hosts: %v", g.ID, members)
		}
	}
	return nil
}

func checkQuota(r state.Reader, p structs.ProjectID) error {
	var sum [3]int64
	for ins := range instances.AllInstances(r) {
		if ins.ProjectID != p {
			continue
		}
		n, cores, memory := instances.Holds(r, ins)
		sum = [3]int64{sum[0] + n, sum[1] + cores, sum[2] + memory}
	}
	u := instances.GetQuotaUsage(r, p)
	if booked := [3]int64{u.Instances, u.Cores, u.MemoryMiB}; booked != sum {
		return fmt.Errorf("%s has %v instances, cores and MiB, but its usage is %v", p, sum, booked)
	}
	return nil
}

func checkAddresses(r state.Reader) error {
	owners := map[string]structs.PortID{}
	for p := range networks.Ports(r) {
		addresses, pool := []string{p.MAC}, addressPool
		switch p.NetworkID {
		case jobNetwork:
			pool = jobPool
		case publicNetwork:
			pool = publicPool
		}
		for _, ip := range p.FixedIPs {
			if !pool.Contains(ip.Address) && (!p.Managed() || ip.Address != pool.First.Prev()) { // or is the gateway
				return fmt.Errorf("%s has %s, which is outside of the pool", p.ID, ip.Address)
			}
			addresses = append(addresses, ip.Address.String())
		}
		for _, a := range addresses {
			if owners[a] != "" {
				return fmt.Errorf("%s and %s both have %s", owners[a], p.ID, a)
			}
			owners[a] = p.ID
		}
	}
	return nil
}

func checkPorts(r state.Reader) error {
	for p := range networks.Ports(r) {
		if p.DeviceID == "" || p.Managed() {
			if p.OfInstance || p.Binding.HostID != "" {
				return fmt.Errorf("%s is left over from an instance", p.ID)
			}
			continue
		}
		ins := instances.GetInstance(r, structs.InstanceID(p.DeviceID))
		if ins == nil || ins.Deleted() {
			return fmt.Errorf("%s belongs to %s, which does not exist", p.ID, p.DeviceID)
		}
		if ins.OperationID == "" && (p.Binding.HostID != ins.HostID || len(p.Others) > 0) {
			return fmt.Errorf("%s, but its %s is bound to %q and %d more", describe(ins), p.ID, p.Binding.HostID,
				len(p.Others))
		}
	}
	return nil
}

func checkOperations(r state.Reader) error {
	var running []structs.OperationID
	for op := range instances.ActiveOperations(r) {
		running = append(running, op.ID)
		if ins := instances.GetInstance(r, op.InstanceID); op.Deadline == 0 || ins == nil || ins.OperationID != op.ID {
			return fmt.Errorf("%s runs without a deadline or without its instance", op.ID)
		}
	}
	for ins := range instances.AllInstances(r) {
		busy := ins.OperationID != "" || ins.Task != instances.TaskNone || ins.VM == instances.VMBuilding
		if busy && !slices.Contains(running, ins.OperationID) {
			return fmt.Errorf("%s waits for the operation %q, which does not run", ins.ID, ins.OperationID)
		}
	}
	return nil
}

// checkChange finds repeated commands that should be idempotent, but begin their operation again.
func checkChange(c state.Change) error {
	before, _ := c.Before.(*instances.Operation)
	after, _ := c.After.(*instances.Operation)
	if before != nil && after != nil &&
		(before.Status.Final() && after.Status != before.Status || len(after.History) < len(before.History)) {
		return fmt.Errorf("%s has begun again", after.ID)
	}
	return nil
}

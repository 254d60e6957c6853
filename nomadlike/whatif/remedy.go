package whatif

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/scheduler"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Limits of the search for remedies.
const (
	maxMigrations = 3
	maxCandidates = 32 // kinds of host to add, and instances of one host to move
)

// Remedy is a change after which all instances fit. Besides Quota, it has at most one kind of change.
type Remedy struct {
	Quota      map[string]int64 // new limits, by the names of the Compute API
	Enable     []*instances.Host
	Like       *instances.Host // of which Add more are needed
	Add        int
	Migrations []Migration // in their order
}

// Migration is a live migration of a remedy.
type Migration struct {
	Instance *instances.Instance
	To       *instances.Host
}

// Remedies returns changes that each make all groups fit, and has verified each on a fork of s. The
// groups must have the same project and user, and s must not have their instances yet. No remedy uses the
// hosts in without. Remedies may be missing if the context has ended.
func (s *Simulation) Remedies(ctx context.Context, groups []Group, without []*instances.Host) ([]Remedy, error) {
	quota := s.neededQuota(groups)
	start := attempt{Simulation: s, groups: groups, without: without}
	start, err := start.after(ctx, Remedy{Quota: quota})
	switch {
	case err != nil || start.plan.Partial:
		return nil, err
	case start.plan.Missing == 0 && len(quota) == 0:
		return nil, nil
	case start.plan.Missing == 0:
		return []Remedy{{Quota: quota}}, nil
	}
	var found []Remedy
	for _, search := range []func(context.Context) (*Remedy, error){start.enable, start.add, start.migrate} {
		r, err := search(ctx)
		if err != nil {
			return nil, err
		}
		if r == nil {
			continue
		}
		r.Quota = quota
		proof, err := attempt{Simulation: s, groups: groups}.after(ctx, *r)
		if err == nil && proof.plan.Missing == 0 { // after an error the remedy does not work
			found = append(found, *r)
		}
	}
	return found, nil
}

// neededQuota returns the limits that are too low for the groups, with the lowest values that are not.
func (s *Simulation) neededQuota(groups []Group) map[string]int64 {
	r, owner := s.State(), groups[0].Model
	limits, used := instances.QuotaRoom(r, owner.ProjectID, owner.UserID)
	need := map[string]int64{"instances": used.Instances, "cores": used.Cores, "ram": used.MemoryMiB}
	members := map[structs.ServerGroupID]int64{}
	for _, g := range groups {
		n, id := int64(g.Count), g.Model.ServerGroupID
		need["instances"] += n
		need["cores"] += n * int64(g.Model.Flavor.VCPUs)
		need["ram"] += n * g.Model.Flavor.MemoryMiB
		if id != "" {
			members[id] += n
			need["server_group_members"] = max(need["server_group_members"],
				members[id]+int64(len(slices.Collect(instances.GroupMembers(r, id)))))
		}
	}
	for name, n := range need {
		if limit := *limits.Limit(name); limit < 0 || n <= limit {
			delete(need, name)
		}
	}
	return need
}

// apply makes the changes of a remedy. It raises the quota of the owner's project, and of the owner if
// that user has limits.
func (s *Simulation) apply(ctx context.Context, r Remedy, owner *instances.Instance) error {
	for _, user := range []structs.UserID{"", owner.UserID} {
		if len(r.Quota) == 0 || user != "" && instances.GetQuota(s.State(), owner.ProjectID, user) == nil {
			continue
		}
		raised, limits := map[string]int64{}, instances.QuotaValues(s.State(), owner.ProjectID, user)
		for name, n := range r.Quota {
			if limits[name] >= 0 && limits[name] < n {
				raised[name] = n
			}
		}
		_, err := instances.QuotaUpdate.Propose(ctx, s,
			&instances.QuotaUpdateRequest{ProjectID: owner.ProjectID, UserID: user, Set: raised, Force: true})
		if err != nil {
			return err
		}
	}
	if r.Add > 0 {
		s.AddHosts(r.Like, r.Add)
	}
	for _, m := range r.Migrations {
		if d, err := s.Move(ctx, m.Instance.ID, instances.OpLiveMigrate, m.To.Name); err != nil || d.HostID == "" {
			return cmp.Or(err, fmt.Errorf("host %s does not take instance %s", m.To.Name, m.Instance.ID))
		}
	}
	return s.SetDisabled(ctx, false, r.Enable...)
}

// attempt is a point in the search for a remedy. Its simulation is never changed.
type attempt struct {
	*Simulation
	groups  []Group // the instances that have no host yet
	plan    *Plan   // that led here
	without []*instances.Host
}

// after returns the attempt that follows from a change, with as many more instances as then fit.
func (a attempt) after(ctx context.Context, r Remedy) (attempt, error) {
	a.Simulation = a.Fork()
	err := a.apply(ctx, r, a.groups[0].Model)
	if err != nil {
		return a, err
	}
	if a.plan, err = a.Fit(ctx, a.groups...); err == nil {
		a.groups = rest(a.groups, a.plan)
	}
	return a, err
}

func (a attempt) excludes(h *instances.Host) bool {
	return slices.ContainsFunc(a.without, func(other *instances.Host) bool { return other.ID == h.ID })
}

// hosts returns the hosts that a remedy may use, those with the most memory first.
func (a attempt) hosts() []*instances.Host {
	all := slices.DeleteFunc(slices.Collect(instances.Hosts(a.State())), a.excludes)
	slices.SortFunc(all, func(x, y *instances.Host) int {
		return cmp.Or(cmp.Compare(y.Total.MemoryMiB, x.Total.MemoryMiB), cmp.Compare(x.Name, y.Name))
	})
	return all
}

// enable looks for disabled hosts that take the remaining instances. The result is nil if it finds none.
func (a attempt) enable(ctx context.Context) (*Remedy, error) {
	var r Remedy
	for _, h := range a.hosts() {
		if !h.Disabled || ctx.Err() != nil {
			continue
		}
		next, err := a.after(ctx, Remedy{Enable: []*instances.Host{h}})
		if err != nil {
			return nil, err
		}
		if len(next.plan.Placements) > 0 {
			a, r.Enable = next, append(r.Enable, h)
		}
		if a.plan.Missing == 0 {
			return &r, nil
		}
	}
	return nil, nil
}

// add looks for the kind of host of which a new one takes the most instances, and adds enough of them.
func (a attempt) add(ctx context.Context) (*Remedy, error) {
	var r Remedy
	most, tried := 0, map[string]bool{}
	for _, h := range a.hosts() {
		kind := fmt.Sprint(scheduler.ClassOf(h), h.Zone, h.Total)
		for aggregate := range instances.AggregatesOfHost(a.State(), h.ID) {
			kind += " " + aggregate.UUID
		}
		if tried[kind] || len(tried) == maxCandidates || ctx.Err() != nil {
			continue
		}
		tried[kind] = true
		next, err := a.after(ctx, Remedy{Like: h, Add: 1})
		if err != nil {
			return nil, err
		}
		if n := len(next.plan.Placements); n > most {
			most, r.Like = n, h
		}
	}
	for most > 0 && r.Add < MaxAddedHosts {
		// Different groups fill hosts differently, so this may need several rounds.
		n := min(max(1, a.plan.Missing/most), MaxAddedHosts-r.Add)
		next, err := a.after(ctx, Remedy{Like: r.Like, Add: n})
		if err != nil || len(next.plan.Placements) == 0 {
			return nil, err
		}
		if a, r.Add = next, r.Add+n; a.plan.Missing == 0 {
			return &r, nil
		}
	}
	return nil, nil
}

// migrate looks for live migrations that clear enough of the nearest hosts.
func (a attempt) migrate(ctx context.Context) (*Remedy, error) {
	var r Remedy
	for a.plan.Missing > 0 {
		next, moves := a.clearAny(ctx, maxMigrations-len(r.Migrations))
		if moves == nil {
			return nil, nil
		}
		a, r.Migrations = next, append(r.Migrations, moves...)
	}
	return &r, nil
}

// clearAny returns up to most migrations after which more instances fit, or nil. On each of the nearest
// hosts it tries single instances from the smallest on, and then the largest ones together.
func (a attempt) clearAny(ctx context.Context, most int) (attempt, []Migration) {
	for _, o := range a.plan.Outcomes {
		for _, miss := range o.Misses {
			if ok, _ := miss.Host.Schedulable(); !ok || most == 0 {
				continue
			}
			list := slices.DeleteFunc(slices.Collect(instances.InstancesOnHost(a.State(), miss.Host.ID)),
				func(ins *instances.Instance) bool { return ins.VM != instances.VMActive || ins.Locked })
			slices.SortStableFunc(list, largestFirst)
			sizes := slices.CompactFunc(slices.Clone(list), func(x, y *instances.Instance) bool {
				return largestFirst(x, y) == 0 && x.ServerGroupID == y.ServerGroupID
			})
			for _, ins := range slices.Backward(sizes[:min(len(sizes), maxCandidates)]) {
				if next, moves := a.clear(ctx, []*instances.Instance{ins}, 1); moves != nil {
					return next, moves
				}
			}
			if next, moves := a.clear(ctx, list[:min(len(list), maxCandidates)], most); moves != nil {
				return next, moves
			}
		}
	}
	return a, nil
}

// clear moves up to most instances of a list, until more of the groups fit. It returns nil if none do.
func (a attempt) clear(ctx context.Context, list []*instances.Instance, most int) (attempt, []Migration) {
	var moves []Migration
	a.Simulation = a.Fork()
	for _, ins := range list {
		if len(moves) == most || ctx.Err() != nil {
			break
		}
		d, err := a.Move(ctx, ins.ID, instances.OpLiveMigrate, "")
		if err != nil || d.HostID == "" {
			continue
		}
		moves = append(moves, Migration{ins, instances.GetHost(a.State(), d.HostID)})
		if next, err := a.after(ctx, Remedy{}); err == nil && len(next.plan.Placements) > 0 {
			return next, moves
		}
	}
	return a, nil
}

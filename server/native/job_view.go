package native

import (
	"cmp"
	"slices"
	"time"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/server/job"
	"github.com/kilonova-cloud/kilonova/server/kept"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

func viewJob(j *jobs.Job) *api.Job {
	return &api.Job{Name: j.Job, ProjectID: string(j.ProjectID), UserID: string(j.Owner.UserID), Goal: string(j.Goal),
		Version: j.Version, CreatedAt: stamp(j.CreatedAt), UpdatedAt: stamp(j.UpdatedAt)}
}

// viewWholeJob adds the groups, the deployment or run, and what the slots say about the job.
func viewWholeJob(st state.Reader, j *jobs.Job) *api.Job {
	v, version, available := viewJob(j), jobs.CurrentVersion(st, j), map[string]int{}
	v.Index, v.Type, v.Slots, v.Status = st.Index(), "service", map[string]int{}, job.Status(st, j)
	v.UserName = cmp.Or(identities.GetUser(st, j.Owner.UserID), &identities.User{}).Name
	v.Rollout = viewMark(j.Rollout)
	v.KeptDisks = kept.OfJob(st, j.ProjectID, j.Job)
	v.NextLaunch.Time = job.NextLaunch(j, version, time.Now())
	if d := jobs.CurrentDeployment(st, j); d != nil {
		v.Deployment = viewDeployment(d)
	} else {
		v.Type = "batch"
	}
	if run := jobs.GetRun(st, j.Key, j.LastRun); run != nil {
		v.Run = viewRun(run)
	}
	for s := range jobs.Slots(st, j.Key) {
		if s.Run == 0 || jobs.GetRun(st, j.Key, s.Run).Status == jobs.RunRunning {
			v.Slots[string(s.State)]++
		}
		if s.State == jobs.SlotAvailable {
			available[s.Group]++
		}
	}
	for _, named := range job.Source(version).Groups {
		g, c := version.Group(named.Name), j.Count(named.Name)
		if version.Batch {
			c.Slots = g.Count
		}
		v.Groups = append(v.Groups, api.JobGroup{Name: g.Name, Count: c.Target(), Extra: c.Extra,
			Available: available[g.Name], Flavor: named.Flavor, FlavorID: string(g.Template.FlavorID),
			Image: named.Image, ImageID: string(g.Template.ImageID), DNSName: job.DNSName(st, j, version, g)})
		v.Balancers = append(v.Balancers, job.Balancers(st, j.Key, g.Name)...)
	}
	return v
}

func viewSlot(s *jobs.Slot) *api.Slot {
	return &api.Slot{Name: s.Name(), ProjectID: string(s.ProjectID), Job: s.Job, Run: s.Run, Group: s.Group,
		Index: s.Index, Version: s.Version, InstanceID: string(s.InstanceID), State: string(s.State), Reason: s.Reason,
		ExitCode: s.ExitCode}
}

// viewWholeSlot adds what the slot owns.
func viewWholeSlot(st state.Reader, j *jobs.Job, s *jobs.Slot, admin bool) *api.Slot {
	v := viewSlot(s)
	v.Addresses, v.Volumes, v.Drifted = []string{}, map[string]string{}, job.Drift(st, j, s)
	v.Due = [...]string{jobs.WishCorrection: "correction", jobs.WishReboot: "reboot",
		jobs.WishReplacement: "replacement"}[s.Wish]
	c := j.Count(s.Group)
	v.Extra = s.Index >= c.Slots && s.Index < c.Slots+c.Extra
	v.Canary = isCanary(st, j, s)
	for _, id := range s.Ports {
		if port := networks.GetPort(st, id); port != nil {
			for _, ip := range port.FixedIPs {
				v.Addresses = append(v.Addresses, ip.Address.String())
			}
		}
		for f := range networks.PortFloatingIPs(st, id) {
			v.FloatingIPs = append(v.FloatingIPs, f.Address.String())
		}
	}
	for _, port := range networks.ExternalPorts(st, s.InstanceID) {
		for _, ip := range port.FixedIPs {
			v.Addresses = append(v.Addresses, ip.Address.String())
		}
		for _, f := range port.FloatingIPs {
			v.FloatingIPs = append(v.FloatingIPs, f.Floating.String())
		}
	}
	for _, owned := range s.Volumes {
		v.Volumes[owned.Name] = string(owned.ID)
	}
	if ins := instances.GetInstance(st, s.InstanceID); ins != nil && admin {
		v.Host = ins.Host
	}
	return v
}

// isCanary reports whether a slot has a version that others of its group get only after a promotion.
func isCanary(st state.Reader, j *jobs.Job, s *jobs.Slot) bool {
	d := jobs.CurrentDeployment(st, j)
	if !d.Active() || s.Version != d.Version {
		return false
	}
	if slices.Contains(d.Canaries, s.Group) {
		return true
	}
	g := jobs.GetVersion(st, j.Key, d.Version).Group(s.Group)
	if g == nil || !d.Gates(g) {
		return false
	}
	// Of one more slot than there can be canaries, one has an older version, unless the group is new.
	for index := range min(g.Update.Canary+1, j.Count(s.Group).Slots) {
		other := jobs.GetSlot(st, j.Key, instances.SlotRef{Group: s.Group, Index: index})
		if other != nil && other.Version != 0 && other.Version != d.Version {
			return true
		}
	}
	return false
}

func viewVersion(st state.Reader, caller policy.Caller, v *jobs.Version) *api.JobVersion {
	out := &api.JobVersion{Version: v.Number, UserID: string(v.UserID), CreatedAt: stamp(v.CreatedAt), CopyOf: v.CopyOf,
		Spec: job.Source(v), Changes: []api.JobChange{}}
	if d := jobs.GetDeployment(st, v.Key, v.Number); d != nil {
		out.Stable = d.Stable
	}
	if before := jobs.GetVersion(st, v.Key, v.Number-1); before != nil {
		out.Changes = job.Changes(caller, before, v)
	}
	return out
}

func viewDeployment(d *jobs.Deployment) *api.Deployment {
	return &api.Deployment{ProjectID: string(d.ProjectID), Job: d.Job, Version: d.Version, Status: string(d.Status),
		Reason: d.Reason, Canaries: d.Canaries, Reverts: d.Reverts, StartedAt: stamp(d.StartedAt),
		EndedAt: stamp(d.EndedAt)}
}

func viewRun(r *jobs.Run) *api.Run {
	return &api.Run{ProjectID: string(r.ProjectID), Job: r.Job, Number: r.Number, Version: r.Version,
		Status: string(r.Status), Parameters: r.Parameters, ScheduledAt: stamp(r.ScheduledAt),
		CreatedAt: stamp(r.CreatedAt), EndedAt: stamp(r.EndedAt)}
}

package job

import (
	"context"
	"reflect"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// Run creates, changes or continues a job, and makes the caller its owner. Mistakes in the spec are
// KindInvalid, with all Problems in the chain. A job that the quota has no room for is KindQuota.
func (s *Service) Run(ctx context.Context, caller policy.Caller, spec *api.JobSpec) error {
	if err := caller.Authorize(RuleRun, caller.Own()); err != nil {
		return err
	}
	owner, err := ownerOf(caller)
	if err != nil {
		return err
	}
	if s.External != "" {
		return s.errExternal()
	}
	return s.retry(ctx, func(rd state.Reader) error {
		key := jobs.Key{ProjectID: caller.ProjectID, Job: spec.Name}
		old := jobs.Get(rd, key)
		if old != nil && old.Goal == jobs.Purged {
			return conflict("job %s is being purged: wait until it is gone", old.Job)
		}
		before := readPresent(rd, old)
		version, err := s.resolve(ctx, unprivileged(caller), rd, spec, before)
		if err != nil {
			return err
		}
		r := &jobs.PutRequest{Job: jobs.Job{Key: key, Goal: jobs.Running, Owner: owner}, Version: version}
		for _, g := range version.Groups {
			count, was := g.Count, before.version.Group(g.Name)
			if was != nil && was.Count == g.Count {
				count, _ = old.Count(g.Name) // the file does not undo Scale
			}
			if was != nil && !reflect.DeepEqual(was.Template, g.Template) {
				r.Empty = append(r.Empty, g.Name)
			}
			r.Job.Counts = append(r.Job.Counts, jobs.Count{Group: g.Name, Slots: count})
		}
		if err := checkQuota(rd, &r.Job, version); err != nil {
			return err
		}
		if old != nil && reflect.DeepEqual(before.version.Groups, version.Groups) {
			r.Version = nil
		}
		return s.put(ctx, old, r)
	})
}

// Scale sets the number of slots of a group. group may be "" if the job has only one.
func (s *Service) Scale(ctx context.Context, caller policy.Caller, name, group string, count int) error {
	if err := caller.Authorize(RuleScale, caller.Own()); err != nil {
		return err
	}
	if count < 0 || count > jobs.MaxSlots {
		return structs.Errorf(structs.KindInvalid, "invalid count %d (want 0 to %d)", count, jobs.MaxSlots)
	}
	return s.retry(ctx, func(rd state.Reader) error {
		old, err := Find(rd, caller, name)
		if err != nil {
			return err
		}
		if old.Goal != jobs.Running {
			return conflict("job %s is stopped: run it first", name)
		}
		var names []string
		for _, c := range old.Counts {
			names = append(names, c.Group)
		}
		i := slices.Index(names, group)
		if group == "" && len(names) == 1 {
			i = 0
		}
		if i < 0 {
			return structs.Errorf(structs.KindInvalid, "invalid group %.80q (want one of %s)", group,
				strings.Join(names, ", "))
		}
		j := *old
		j.Counts = slices.Clone(old.Counts)
		j.Counts[i].Slots = count
		if count > old.Counts[i].Slots {
			if err := checkQuota(rd, &j, jobs.CurrentVersion(rd, old)); err != nil {
				return err
			}
		}
		return s.put(ctx, old, &jobs.PutRequest{Job: j})
	})
}

// Stop deletes the instances of a job, and with purge also its ports and itself. It makes the caller the
// job's owner, and returns when the leader can begin.
func (s *Service) Stop(ctx context.Context, caller policy.Caller, name string, purge bool) error {
	if err := caller.Authorize(RuleStop, caller.Own()); err != nil {
		return err
	}
	owner, err := ownerOf(caller)
	if err != nil {
		return err
	}
	return s.retry(ctx, func(rd state.Reader) error {
		old, err := Find(rd, caller, name)
		if err != nil {
			return err
		}
		j := *old
		j.Owner, j.Goal = owner, jobs.Stopped
		if purge || old.Goal == jobs.Purged {
			j.Goal = jobs.Purged
		}
		return s.put(ctx, old, &jobs.PutRequest{Job: j})
	})
}

func (s *Service) retry(ctx context.Context, change func(state.Reader) error) error {
	_, err := fsm.Retry(ctx, s.core, func(rd state.Reader) (fsm.None, error) { return fsm.None{}, change(rd) })
	return err
}

func conflict(format string, args ...any) error {
	return structs.Errorf(structs.KindConflict, format, args...)
}

// checkQuota returns KindQuota if the project has no room for the instances and ports that a job lacks.
// Instances that the job will delete still count, because it does not wait for them.
func checkQuota(rd state.Reader, j *jobs.Job, v *jobs.Version) error {
	filled, ported := map[string]int{}, map[string]int{}
	for slot := range jobs.Slots(rd, j.Key) {
		if count, _ := j.Count(slot.Group); slot.Index < count {
			ported[slot.Group] += len(slot.Ports)
			if ins := instances.GetInstance(rd, slot.InstanceID); ins != nil && ins.Counts() {
				filled[slot.Group]++
			}
		}
	}
	var more instances.QuotaUsage
	ports := 0
	for _, c := range j.Counts {
		g, n := v.Group(c.Group), int64(c.Slots-filled[c.Group])
		more.Instances += n
		if f := instances.GetFlavor(rd, g.Template.FlavorID); f != nil {
			more.Cores += n * int64(f.VCPUs)
			more.MemoryMiB += n * f.MemoryMiB
		}
		ports += c.Slots*len(g.Networks) - ported[c.Group]
	}
	if more.Instances == 0 {
		return nil // the project may be above a limit that was lowered
	}
	if err := commands.CheckRoom(rd, j.ProjectID, j.Owner.UserID, more); err != nil {
		return err
	}
	if networks.DevicesAllowed(rd, j.ProjectID, [][]networks.DevicePort{make([]networks.DevicePort, ports)}) == 0 {
		return structs.Errorf(structs.KindQuota, "Quota exceeded for ports: the job needs %d more", ports)
	}
	return nil
}

package job

import (
	"context"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// Run creates, changes or continues a job, and makes the caller its owner. It returns the number of the
// run that it starts, or 0. Mistakes in the spec are KindInvalid, with all Problems in the chain. A job that
// the quota has no room for is KindQuota. checkIndex is that of a plan, "0" for a new job, or "".
func (s *Service) Run(ctx context.Context, caller policy.Caller, spec *api.JobSpec, checkIndex string) (run uint64,
	err error) {
	return s.RunMarked(ctx, caller, spec, checkIndex, nil)
}

// RunMarked is Run for a rollout, or with a nil mark for none. It does nothing if the job has the mark, so that a
// rollout can repeat a submission whose answer was lost.
func (s *Service) RunMarked(ctx context.Context, caller policy.Caller, spec *api.JobSpec, checkIndex string,
	mark *jobs.RolloutMark) (run uint64, err error) {
	err = s.change(ctx, caller, RuleRun, func(rd state.Reader) error {
		if j, _ := Find(rd, caller, spec.Name); mark != nil && j != nil && j.Rollout != nil && j.Rollout.ID == mark.ID {
			run = j.Rollout.Run
			return nil
		}
		sub, err := s.prepare(ctx, caller, rd, spec)
		switch {
		case err != nil:
			return err
		case checkIndex == "0" && sub.old != nil:
			return conflict("job %s exists already", spec.Name)
		case checkIndex != "" && checkIndex != "0" && checkIndex != sub.checkIndex():
			return conflict("the job, its file or the meaning of a name has changed since the plan: plan again")
		}
		if run = 0; sub.version.RunsAtOnce() {
			run = sub.job.LastRun + 1
		}
		sub.mark(mark, run)
		return s.submit(ctx, caller, rd, sub)
	})
	return run, err
}

func (s *Service) submit(ctx context.Context, caller policy.Caller, rd state.Reader, sub *submission) error {
	if err := s.checkQuota(rd, &sub.job, peak(sub.version, sub.groups)); err != nil {
		return err
	}
	if err := s.delegate(ctx, caller, &sub.job); err != nil {
		return err
	}
	return s.put(ctx, sub.old, sub.request())
}

// Revert submits a copy of a version, or for 0 of the newest stable one before the present one. It makes
// the caller the job's owner.
func (s *Service) Revert(ctx context.Context, caller policy.Caller, name string, r api.RevertRequest) error {
	return s.change(ctx, caller, RuleRevert, func(rd state.Reader) error {
		sub, err := s.prepareRevert(ctx, caller, rd, name, r.Version)
		if err != nil {
			return err
		}
		if r.CheckIndex != "" && r.CheckIndex != sub.checkIndex() {
			return conflict("the job has changed since the plan: plan again")
		}
		return s.submit(ctx, caller, rd, sub)
	})
}

func (s *Service) prepareRevert(ctx context.Context, caller policy.Caller, rd state.Reader, name string,
	number uint64) (*submission, error) {
	j, err := Find(rd, caller, name)
	if err != nil {
		return nil, err
	}
	to := jobs.GetVersion(rd, j.Key, number)
	for v := range jobs.Versions(rd, j.Key) {
		if number == 0 && v.Number < j.Version && (v.Batch || jobs.GetDeployment(rd, j.Key, v.Number).Stable) {
			to = v
		}
	}
	switch {
	case to == nil && number == 0:
		return nil, conflict("job %s has no earlier version that was deployed: name one of `kilonova job history`",
			name)
	case to == nil:
		return nil, structs.Errorf(structs.KindNotFound, "job %s has no version %d", name, number)
	}
	sub, err := s.begin(rd, caller, name)
	if err != nil {
		return nil, err
	}
	var problems Problems
	switch err := s.check(ctx, caller, rd, scope{all: &problems}, sub, to.Copy()); {
	case err != nil:
		return nil, err
	case len(problems) > 0:
		return nil, conflict("version %d cannot run any more: %v", to.Number, problems)
	case !sub.isNew() && j.Goal == jobs.Running:
		return nil, conflict("job %s has the file of version %d already", name, to.Number)
	}
	return sub, nil
}

// service returns a service that is to run.
func service(rd state.Reader, caller policy.Caller, name string) (*jobs.Job, error) {
	j, err := Find(rd, caller, name)
	switch {
	case err != nil:
		return nil, err
	case jobs.CurrentVersion(rd, j).Batch:
		return nil, conflict("job %s is a batch job (want a service)", name)
	case j.Goal != jobs.Running:
		return nil, conflict("job %s is stopped: run it first", name)
	}
	return j, nil
}

// Scale sets the number of slots of a group. group may be "" if the job has only one.
func (s *Service) Scale(ctx context.Context, caller policy.Caller, name, group string, count int) error {
	return s.change(ctx, caller, RuleScale, func(rd state.Reader) error {
		if count < 0 || count > jobs.MaxSlots {
			return structs.Errorf(structs.KindInvalid, "invalid count %d (want 0 to %d)", count, jobs.MaxSlots)
		}
		old, err := service(rd, caller, name)
		if err != nil {
			return err
		}
		var names []string
		v := jobs.CurrentVersion(rd, old)
		for _, g := range v.Groups {
			names = append(names, g.Name)
		}
		i := slices.Index(names, group)
		if group == "" && len(names) == 1 {
			i = 0
		}
		if i < 0 {
			return structs.Errorf(structs.KindInvalid, "invalid group %.80q (want one of %s)", group,
				strings.Join(names, ", "))
		}
		if err := v.Groups[i].CheckMembers(count); err != nil {
			return err
		}
		j := *old
		j.Counts = slices.Clone(old.Counts) // it begins with the groups of the version
		if j.Counts[i] = j.Counts[i].Scaled(count); count > old.Counts[i].Slots {
			if err := s.checkQuota(rd, &j, surveyOf(rd, &j, v, &v.Groups[i]).needs); err != nil {
				return err
			}
		}
		return s.put(ctx, old, &jobs.PutRequest{Job: j})
	})
}

// Restart asks for restarts of the slots of a service.
func (s *Service) Restart(ctx context.Context, caller policy.Caller, name string, r api.RestartRequest) error {
	return s.change(ctx, caller, RuleRestart, func(rd state.Reader) error {
		j, err := service(rd, caller, name)
		if err == nil && r.Slot != "" {
			_, err = findSlot(rd, j, r.Slot)
		}
		if err != nil {
			return err
		}
		request := &jobs.RestartRequest{Key: j.Key, Slot: r.Slot}
		for slot := range jobs.Slots(rd, j.Key) {
			for i := 0; r.NewVolumes && i < len(slot.Volumes); i++ {
				_, err := s.Compute.Volumes.Volume(ctx, caller, string(slot.Volumes[i].ID))
				unknown := !slot.Volumes[i].External || structs.IsKind(err, structs.KindNotFound)
				if unknown && slot.OwnVolume(rd, slot.Volumes[i].ID) == nil {
					request.Missing = append(request.Missing, slot.Volumes[i].ID)
				} else if err != nil {
					return err
				}
			}
		}
		if r.Replace {
			request.Wish = jobs.WishReplacement
		} else if !r.NewVolumes {
			request.Wish = jobs.WishReboot
		}
		_, err = jobs.Restart.Propose(ctx, s.core, request)
		return err
	})
}

func findSlot(rd state.Reader, j *jobs.Job, name string) (*jobs.Slot, error) {
	for slot := range jobs.Slots(rd, j.Key) {
		if slot.Name() == name {
			return slot, nil
		}
	}
	return nil, structs.Errorf(structs.KindNotFound, "job %s has no slot %.80q", j.Job, name)
}

// Order promotes, pauses, resumes or fails the deployment of a version of a service, or for 0 of any.
func (s *Service) Order(ctx context.Context, caller policy.Caller, name string, order jobs.Order,
	version uint64) error {
	return s.change(ctx, caller, RuleOrder, func(rd state.Reader) error {
		j, err := service(rd, caller, name)
		if err != nil {
			return err
		}
		request := &jobs.OrderRequest{Key: j.Key, Order: order, Version: version, Now: s.Compute.Time()}
		if err := request.CheckVersion(j); err != nil { // servers of the previous release do not check it
			return err
		}
		_, err = jobs.DeploymentOrder.Propose(ctx, s.core, request)
		return err
	})
}

// Stop deletes the instances of a job, and what the options name. The caller takes the job over. It
// returns when the leader can begin.
func (s *Service) Stop(ctx context.Context, caller policy.Caller, name string, o api.StopOptions) error {
	return s.change(ctx, caller, RuleStop, func(rd state.Reader) error {
		if o.Volumes && !o.Purge {
			return structs.Errorf(structs.KindInvalid, "only a purge deletes volumes")
		}
		old, err := Find(rd, caller, name)
		if err != nil {
			return err
		}
		j := *old
		j.Goal, j.PurgeVolumes = jobs.Stopped, o.Volumes
		if o.Purge || old.Goal == jobs.Purged {
			j.Goal = jobs.Purged
		}
		if err := s.takeOver(ctx, caller, &j); err != nil {
			return err
		}
		return s.put(ctx, old, &jobs.PutRequest{Job: j})
	})
}

// change authorizes the caller, and makes a change on the newest state until no other change comes between.
func (s *Service) change(ctx context.Context, caller policy.Caller, rule *policy.Rule,
	change func(state.Reader) error) error {
	if err := caller.Authorize(rule, caller.Own()); err != nil {
		return err
	}
	_, err := fsm.Retry(ctx, s.core, func(rd state.Reader) (fsm.None, error) { return fsm.None{}, change(rd) })
	return err
}

func conflict(format string, args ...any) error {
	return structs.Errorf(structs.KindConflict, format, args...)
}

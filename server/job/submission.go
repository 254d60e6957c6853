package job

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// submission is a version that a job is to get, with what that means for its groups.
type submission struct {
	old     *jobs.Job     // nil for a new job
	present *jobs.Version // nil for a new job
	job     jobs.Job
	version *jobs.Version
	groups  []*survey
	renews  bool // only a secret; see Renew
}

// begin returns a submission for the job with a name, which has no version yet.
func (s *Service) begin(rd state.Reader, caller policy.Caller, name string) (*submission, error) {
	owner, err := ownerOf(caller)
	if err != nil {
		return nil, err
	}
	key := jobs.Key{ProjectID: caller.ProjectID, Job: name}
	sub := &submission{old: jobs.Get(rd, key), job: jobs.Job{Key: key}}
	if sub.old != nil {
		sub.job, sub.present = *sub.old, jobs.CurrentVersion(rd, sub.old)
	}
	if sub.job.Goal == jobs.Purged {
		return nil, conflict("job %s is being purged: wait until it is gone", name)
	}
	sub.job.Goal, sub.job.Owner, sub.job.ExternalPorts = jobs.Running, owner, s.Neutron != nil
	return sub, nil
}

// prepare returns the submission of a spec. Mistakes are KindInvalid, with all Problems in the chain.
func (s *Service) prepare(ctx context.Context, caller policy.Caller, rd state.Reader,
	spec *api.JobSpec) (*submission, error) {
	sub, err := s.begin(rd, caller, spec.Name)
	if err != nil {
		return nil, err
	}
	running := sub.present
	if sub.old != nil && sub.old.Goal != jobs.Running {
		running = nil
	}
	resolved, problems, err := s.resolve(ctx, unprivileged(caller), rd, spec, running)
	if err != nil {
		return nil, err
	}
	top := scope{all: &problems}
	if sub.present != nil && sub.present.Batch != resolved.Batch {
		top.add("type", "the type of a job cannot change (want `kilonova job stop -purge` first, or another name)")
	}
	if len(problems) == 0 {
		if slices.ContainsFunc(resolved.Groups, func(g jobs.Group) bool { return g.Program != nil }) {
			sub.job.Salt = cmp.Or(sub.job.Salt, rand.Text())
		}
		v := &jobs.Version{Spec: resolved, Source: sourceOf(spec, sub.job.Salt), Text: (*jobs.Text)(spec.Source)}
		err = s.check(ctx, caller, rd, top, sub, v)
		for i, g := range sub.groups {
			g.checkChange(top.block("group", i, g.Name), rd, sub)
		}
	}
	if len(problems) > 0 {
		problems.hide(spec)
		return nil, structs.Errorf(structs.KindInvalid, "%w", problems)
	}
	return sub, err
}

// check gives a submission its version, and notes the groups whose instances Compute would refuse.
func (s *Service) check(ctx context.Context, caller policy.Caller, rd state.Reader, top scope, sub *submission,
	v *jobs.Version) error {
	if len(v.SecretFiles()) > 0 { // its guests would hand them out
		if err := caller.Authorize(RuleReadSecret, caller.Own()); err != nil {
			return err
		}
	}
	sub.version, sub.job.Counts = v, jobs.CountsAfter(rd, &sub.job, v)
	for i := range v.Groups {
		g := &v.Groups[i]
		if err := jobs.CheckSlotNames(rd, sub.job.Key, v, g.Name); err != nil {
			top.block("group", i, g.Name).add("name", "%v", err)
		}
		if g.Backup != "" {
			known := backupPolicies(rd, sub.job.ProjectID)
			known.find(top.block("group", i, g.Name), "backup", "backup policy", g.Backup)
		}
		if err := s.checkBalancers(top.block("group", i, g.Name), rd, unprivileged(caller), g); err != nil {
			return err
		}
		first := instanceOf(g, &jobs.Slot{Key: sub.job.Key, Group: g.Name})
		_, err := s.Compute.PlanGroup(ctx, unprivileged(caller), rd, first, 1)
		if structs.IsKind(err, structs.KindInvalid) {
			top.block("group", i, g.Name).add("", "%v", err)
		} else if err != nil {
			return err
		}
		sub.groups = append(sub.groups, surveyOf(rd, &sub.job, v, g))
	}
	return nil
}

// checkChange notes the changes that the slots of a group may not follow.
func (g *survey) checkChange(in scope, rd state.Reader, sub *submission) {
	if worst := g.worst.class(); worst > g.Update.Allow && !sub.version.Batch {
		in.add("update/allow", "the change of %s needs a %s, and allow is %q", strings.Join(g.worst.names, ", "), worst,
			g.Update.Allow)
	}
	for i, want := range g.Volumes {
		at, was := in.block("volume", i, want.Name), jobs.Volume{TypeID: want.TypeID}
		for v := range jobs.Versions(rd, sub.job.Key) {
			if other := v.Group(g.Name); other != nil {
				if n := slices.IndexFunc(other.Volumes,
					func(v jobs.Volume) bool { return v.Name == want.Name }); n >= 0 {
					was = other.Volumes[n]
				}
			}
		}
		for slot := range jobs.GroupSlots(rd, sub.job.Key, 0, g.Name) {
			v := volumeOf(rd, slot, want.Name)
			if v == nil {
				continue
			}
			if want.SizeGiB < was.SizeGiB {
				at.add("size", "a volume cannot shrink from %d to %d GiB", was.SizeGiB, want.SizeGiB)
			}
			if want.TypeID != was.TypeID && g.typeOr(want.TypeID) != v.TypeID {
				at.add("type", "the type of a volume cannot change")
			}
			break
		}
	}
}

func (g *survey) typeOr(id structs.VolumeTypeID) structs.VolumeTypeID {
	if id == "" {
		return g.defaultType
	}
	return id
}

// isNew reports whether the submission makes a version.
func (sub *submission) isNew() bool {
	return sub.present == nil || !reflect.DeepEqual(sub.present.Spec, sub.version.Spec)
}

// request returns the command that commits the submission.
func (sub *submission) request() *jobs.PutRequest {
	if sub.renews {
		return &jobs.PutRequest{Job: sub.job, Version: sub.version}
	}
	r := &jobs.PutRequest{Job: sub.job, Submit: !sub.version.Batch || sub.version.CopyOf == 0} // a revert starts no run
	if sub.isNew() {
		r.Version = sub.version
	} else {
		r.Text = sub.version.Text
	}
	for _, g := range sub.groups {
		r.Drifted = append(r.Drifted, g.drifted...)
	}
	return r
}

// checkIndex returns the text that is another one if the job or the meaning of the spec has changed.
func (sub *submission) checkIndex() string {
	resolved, _ := json.Marshal(sub.version.Spec) // it has only texts and numbers, and JSON sorts its maps
	sum := sha256.Sum256(resolved)
	return fmt.Sprintf("%d:%x", sub.job.CheckIndex, sum[:4])
}

package job

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"regexp"
	"strings"
	"sync"
	"time"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/regions"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

const (
	// MaxRolloutBytes limits the JSON of the jobs of all regions together.
	MaxRolloutBytes = 2 * MaxBytes
	// batchDeadline is how long a region may be unreachable for a batch job, which has no progress_deadline.
	batchDeadline = 30 * time.Minute
)

var checkIndexText = regexp.MustCompile(`^(0|\d+:[0-9a-f]{8})?$`)

// ValidateRollout returns the mistakes that a rollout has in any cloud.
func ValidateRollout(spec *api.RolloutSpec) Problems {
	_, problems := parseRollout(spec)
	return problems
}

func parseRollout(spec *api.RolloutSpec) (out jobs.Rollout, problems Problems) {
	top := scope{all: &problems}
	if text, _ := json.Marshal(spec); len(text) > MaxRolloutBytes { // it has only texts and numbers
		top.add("", "the jobs of all regions have %d bytes in JSON (want at most %d)", len(text), MaxRolloutBytes)
		return out, problems
	}
	if n := len(spec.Regions); n == 0 || n > regions.Max {
		top.add("", "the job has %d regions (want 1 to %d)", n, regions.Max)
		return out, problems
	}
	out.MaxParallel = top.number("max_parallel", *cmp.Or(spec.MaxParallel, new(1)), 1, regions.Max)
	if out.Revert = spec.OnFailure == "revert"; !out.Revert && spec.OnFailure != "" && spec.OnFailure != "stop" {
		top.add("on_failure", `invalid on_failure %.40q (want "stop" or "revert")`, spec.OnFailure)
	}
	seen := map[string]bool{}
	for i, r := range spec.Regions {
		in := top.block("region", i, r.Name)
		if r.Name == "" || seen[r.Name] {
			in.add("name", "the name is empty, or another block has it")
		}
		if seen[r.Name] = true; !checkIndexText.MatchString(r.CheckIndex) {
			in.add("check_index", "invalid check index %.40q (want that of a plan, or 0)", r.CheckIndex)
		}
		if r.Job.Name = cmp.Or(r.Job.Name, spec.Name); r.Job.Name != spec.Name {
			in.add("job/name", "the job has the name %.40q (want %q)", r.Job.Name, spec.Name)
		}
		parsed, ofJob := parse(&r.Job)
		for _, p := range ofJob {
			in.add("job"+p.Path, "%s", p.Message)
		}
		target := jobs.Target{Region: r.Name, CheckIndex: r.CheckIndex}
		for _, g := range parsed.Groups {
			target.Deadline = max(target.Deadline, g.Update.ProgressDeadline)
		}
		target.Deadline = cmp.Or(target.Deadline, batchDeadline)
		target.Spec, _ = json.Marshal(r.Job) // it has only texts and numbers
		out.Targets = append(out.Targets, target)
	}
	return out, problems
}

// RunRollout stores a rollout in place of the job's last one, for the leader to run as the caller, if the plans of all
// regions accept it. Mistakes in the spec are KindInvalid, with all Problems in the chain.
func (s *Service) RunRollout(ctx context.Context, caller policy.Caller, spec *api.RolloutSpec) error {
	if err := caller.Authorize(RuleRun, caller.Own()); err != nil {
		return err
	}
	owner, err := ownerOf(caller)
	if err != nil {
		return err
	}
	rd, err := s.core.Read(ctx)
	if err != nil {
		return err
	}
	r, problems := parseRollout(spec)
	for i, target := range r.Targets {
		if _, err := regions.Find(rd, target.Region); err != nil {
			scope{all: &problems}.block("region", i, target.Region).add("name", "%v", err)
		}
	}
	if len(problems) > 0 {
		return structs.Errorf(structs.KindInvalid, "%w", problems)
	}
	if s.Signer == nil || s.Transport == nil {
		// Each region makes a trust of the job's user, and Keystone refuses that to the token of a trust.
		return conflict("a rollout needs the built-in Identity service (want a file without multiregion, and " +
			"`kilonova job run -region` for each region)")
	}
	if err := s.planTargets(ctx, caller, regions.Own(rd), r.Targets); err != nil {
		return err
	}
	r.Key, r.Owner = jobs.Key{ProjectID: caller.ProjectID, Job: spec.Name}, owner
	r.ID, r.CreatedAt = nomadlike.NewUUID(), s.Compute.Time()
	_, err = jobs.RolloutPut.Propose(ctx, s.core, &jobs.RolloutPutRequest{Rollout: r})
	return err
}

// planTargets returns the refusals of the regions, so that a refused rollout replaces no other. The leader plans
// again, because the rollout before may change the jobs until it has ended.
func (s *Service) planTargets(request context.Context, caller policy.Caller, home string, targets []jobs.Target) error {
	// The call to the own region is a request of its own, which must not inherit the values of this one.
	ctx, cancel := context.WithTimeout(context.Background(), stepTimeout)
	defer cancel()
	defer context.AfterFunc(request, cancel)()
	errs := make([]error, len(targets))
	var wg sync.WaitGroup
	for i := range targets {
		c := &regionCall{RegionProgress: &jobs.RegionProgress{}, target: &targets[i],
			mark: api.RolloutMark{Region: home}}
		c.open(s.Transport(c.target.Region), caller.Token.Reveal())
		wg.Go(func() { errs[i] = c.plan(ctx) })
	}
	wg.Wait()
	var problems Problems
	var reasons []string
	kind := structs.KindUnavailable
	for i, err := range errs {
		if invalid, ok := errors.AsType[*api.InvalidError](err); ok {
			for _, p := range invalid.Problems {
				scope{all: &problems}.block("region", i, targets[i].Region).add("job"+p.Path, "%s", p.Message)
			}
		} else if err != nil {
			reason, final := explainCall(err)
			if reasons = append(reasons, "region "+targets[i].Region+": "+reason); final {
				kind = structs.KindConflict
			}
		}
	}
	if len(problems) > 0 {
		return structs.Errorf(structs.KindInvalid, "%w", problems)
	} else if len(reasons) > 0 {
		return structs.Errorf(kind, "%s", strings.Join(reasons, "; "))
	}
	return nil
}

// CancelRollout asks the leader to end the rollout of a job, or with purge removes one that has ended.
func (s *Service) CancelRollout(ctx context.Context, caller policy.Caller, name string, purge bool) error {
	if err := caller.Authorize(RuleStop, caller.Own()); err != nil {
		return err
	}
	rd, err := s.core.Read(ctx)
	if err != nil {
		return err
	}
	key := jobs.Key{ProjectID: caller.ProjectID, Job: name}
	if _, err = jobs.FindRollout(rd, key); err == nil {
		_, err = jobs.RolloutCancel.Propose(ctx, s.core, &jobs.RolloutCancelRequest{Key: key, Purge: purge})
	}
	return err
}

// mark gives the job of a submission the mark of a rollout, or for nil takes it away.
func (sub *submission) mark(m *jobs.RolloutMark, run uint64) {
	if sub.job.Rollout = nil; m == nil {
		return
	}
	own := *m
	if own.Version, own.Run = sub.job.Version, run; sub.isNew() {
		own.Version++
	}
	sub.job.Rollout = &own
}

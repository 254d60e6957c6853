package job

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// MaxPayload limits the bytes of a payload. The quota of injected files may allow less.
const MaxPayload = 64 << 10

// Dispatch starts a run of a batch job, which acts as the job's owner.
func (s *Service) Dispatch(ctx context.Context, caller policy.Caller, name string,
	r api.DispatchRequest) (run *jobs.Run, err error) {
	err = s.change(ctx, caller, RuleDispatch, func(rd state.Reader) error {
		j, err := Find(rd, caller, name)
		if err != nil {
			return err
		}
		if run = jobs.Dispatched(rd, j.Key, r.IdempotencyKey); run != nil {
			return nil
		}
		v := jobs.CurrentVersion(rd, j)
		switch {
		case !v.Batch:
			return conflict("job %s is a service (want a batch job)", name)
		case j.Goal != jobs.Running:
			return conflict("job %s is stopped: run it first", name)
		}
		parameters, err := parametersOf(cmp.Or(v.Parameters, &jobs.Parameters{}), &r)
		if err != nil {
			return err
		}
		limit := instances.UserQuotaLimits(rd, j.ProjectID, j.Owner.UserID).InjectedFileBytes
		if limit >= 0 && int64(len(r.Payload)) > limit {
			return structs.Errorf(structs.KindQuota, "the payload has %d bytes (want at most %d, the quota of an "+
				"injected file)", len(r.Payload), limit)
		}
		for i := range v.Groups {
			hasNUL := strings.Contains(fmt.Sprint(parameters), "\x00")
			if hasNUL && v.Groups[i].Program != nil {
				return structs.Errorf(structs.KindInvalid, "a parameter of a command cannot have the character NUL")
			}
			first := instanceOf(&v.Groups[i], &jobs.Slot{Key: j.Key, Group: v.Groups[i].Name})
			first.Files = payloadFiles(r.Payload)
			maps.Copy(first.Metadata, parameters)
			if _, err := s.Compute.PlanGroup(ctx, unprivileged(caller), rd, first, 1); err != nil {
				return err
			}
		}
		request := &jobs.RunRequest{Run: jobs.Run{Key: j.Key, Version: v.Number, Parameters: parameters,
			Payload: r.Payload, IdempotencyKey: r.IdempotencyKey, CreatedAt: s.Compute.Time()}}
		if now, ok := s.core.WallClock().Trusted(); ok {
			request.Trusted = structs.TimeOf(now)
		}
		run, err = jobs.RunStart.Propose(ctx, s.core, request)
		return err
	})
	return run, err
}

// parametersOf returns the parameters of a dispatch with their defaults.
func parametersOf(p *jobs.Parameters, r *api.DispatchRequest) (map[string]string, error) {
	invalid := func(format string, args ...any) (map[string]string, error) {
		return nil, structs.Errorf(structs.KindInvalid, format, args...)
	}
	known := sorted(slices.AppendSeq(slices.Clone(p.Required), maps.Keys(p.Defaults)))
	for _, name := range slices.Sorted(maps.Keys(r.Parameters)) {
		if !slices.Contains(known, name) {
			return invalid("unknown parameter %.80q (the job has %s)", name, cmp.Or(strings.Join(known, ", "), "none"))
		}
	}
	for _, name := range p.Required {
		if _, ok := r.Parameters[name]; !ok {
			return invalid("missing parameter %q", name)
		}
	}
	switch {
	case len(r.Payload) > 0 && !p.Payload:
		return invalid("the job takes no payload (want payload = true in its parameterized block)")
	case len(r.Payload) > MaxPayload:
		return invalid("the payload has %d bytes (want at most %d)", len(r.Payload), MaxPayload)
	case len(r.IdempotencyKey) > compute.MaxText:
		return invalid("the idempotency key has %d bytes (want at most %d)", len(r.IdempotencyKey), compute.MaxText)
	}
	all := map[string]string{}
	maps.Copy(all, p.Defaults)
	maps.Copy(all, r.Parameters)
	return all, validatePart(compute.CreateSpec{Metadata: all})
}

package maintenance

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/kilonova-cloud/kilonova/nomadlike/duty"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/moves"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// The rules for drains.
var (
	RuleDrain     = policy.Define("kilonova:hosts:drain", policy.Admin)
	RulePlanDrain = policy.Define("kilonova:hosts:drain:plan", policy.Admin)
)

// Defaults of a drain.
const (
	DefaultParallel = 2
	DefaultDeadline = time.Hour
)

// DrainSpec describes the drain of hosts.
type DrainSpec struct {
	Hosts     []string // ids or names
	Reason    string   // for disabling them; "" keeps that of a disabled host
	NoRestart bool     // running guests that cannot move live stay
	Volumes   bool     // volumes move too, if their only copy is on the host
	Parallel  int      // moves that leave each host at a time; 0 is DefaultParallel
	// Deadline is the time from now after which cold moves do not wait for jobs; 0 is never.
	Deadline time.Duration
}

// Drain disables hosts, and has the leader move their instances away. A host whose drain is running takes
// the new options, and what has stayed gets another try.
func (s *Service) Drain(ctx context.Context, caller policy.Caller, spec DrainSpec) error {
	if err := caller.Authorize(RuleDrain, caller.Own()); err != nil {
		return err
	}
	rd, err := s.core.Read(ctx)
	if err != nil {
		return err
	}
	start, err := s.startRequest(rd, caller, spec)
	if err == nil {
		_, err = commands.DrainStart.Propose(ctx, s.core, start)
	}
	return err
}

func (s *Service) startRequest(rd state.Reader, caller policy.Caller,
	spec DrainSpec) (*commands.DrainStartRequest, error) {
	r := &commands.DrainStartRequest{Reason: spec.Reason, Now: s.compute.Time(), Options: moves.DrainOptions{
		NoRestart: spec.NoRestart, Volumes: spec.Volumes, Parallel: cmp.Or(spec.Parallel, DefaultParallel),
		UserID: caller.UserID, ProjectID: caller.ProjectID, RequestID: caller.RequestID}}
	if spec.Deadline > 0 {
		r.Options.Deadline = r.Now.Add(spec.Deadline)
	}
	for _, asked := range spec.Hosts {
		id, err := hostID(rd, asked)
		if err != nil {
			return nil, err
		}
		if !slices.Contains(r.HostIDs, id) {
			r.HostIDs = append(r.HostIDs, id)
		}
	}
	return r, nil
}

func hostID(rd state.Reader, asked string) (structs.HostID, error) {
	if h := compute.FindHost(rd, asked); h != nil {
		return h.ID, nil
	}
	return "", structs.Errorf(structs.KindNotFound, "Host %s could not be found.", asked)
}

// FindDrain returns the last drain of the host with an id or a name, or KindNotFound.
func FindDrain(rd state.Reader, host string) (*moves.Drain, error) {
	id, err := hostID(rd, host)
	if err != nil {
		return nil, err
	}
	if d := moves.GetDrain(rd, id); d != nil {
		return d, nil
	}
	return nil, structs.Errorf(structs.KindNotFound, "host %s has no drain", host)
}

// CancelDrain makes the drain of a host end after its present moves. The host stays disabled. A drain that
// has ended stays as it is.
func (s *Service) CancelDrain(ctx context.Context, caller policy.Caller, host string) error {
	if err := caller.Authorize(RuleDrain, caller.Own()); err != nil {
		return err
	}
	rd, err := s.core.Read(ctx)
	if err != nil {
		return err
	}
	d, err := FindDrain(rd, host)
	if err == nil {
		_, err = commands.DrainCancel.Propose(ctx, s.core, &commands.DrainCancelRequest{HostID: d.HostID})
	}
	return err
}

// KeepDrains carries out all drains until ctx ends. Only the leader may call it.
func (s *Service) KeepDrains(ctx context.Context, lead duty.Lead, logger hclog.Logger) {
	log := drainLog{logger: logger, active: map[structs.HostID]string{}}
	duty.Loop{Pace: pace, Retry: retryPause}.Run(ctx, func(round *duty.Round) error {
		rd := round.Watch(lead.Stale())
		log.update(rd)
		var errs []error
		for d := range moves.ActiveDrains(rd) {
			if err := duty.Guard(ctx, func() error { return s.advanceDrain(ctx, lead, round, d) }); err != nil {
				errs = append(errs, fmt.Errorf("drain of host %s: %w", log.active[d.HostID], err))
			}
		}
		return errors.Join(errs...)
	})
}

// advanceDrain takes the next step of a drain, and asks for the round of the following one.
func (s *Service) advanceDrain(ctx context.Context, lead duty.Lead, round *duty.Round, d *moves.Drain) error {
	now := s.compute.Time()
	if d.Deadline > now {
		round.After(d.Deadline.Sub(now))
	}
	overdue := d.Deadline != 0 && now >= d.Deadline
	if _, ok := lead.WallClock().TrustedFor(d.Deadline.Sub(d.StartedAt)); overdue && !ok {
		overdue = false // it would end the runs of batch jobs early
		round.After(time.Minute)
	}
	t := &turn{rd: round.Watch(lead.Stale()), now: now, overdue: overdue}
	wrote, err := t.take(ctx, lead, d.HostID)
	if structs.IsChanged(err) {
		round.After(pace)
		return nil
	}
	if wrote && err == nil {
		round.After(0)
	}
	return err
}

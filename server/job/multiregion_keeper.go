package job

import (
	"cmp"
	"context"
	"fmt"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/clip"
	"github.com/kilonova-cloud/kilonova/nomadlike/duty"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/regions"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

const (
	// The pause between two rounds of a rollout grows while nothing changes.
	leastRolloutPause, mostRolloutPause = 100 * time.Millisecond, 2 * time.Second
	// stepTimeout limits the calls of one step.
	stepTimeout = time.Minute
)

// KeepRollouts runs all rollouts until ctx ends. Only the leader may call it.
func (s *Service) KeepRollouts(ctx context.Context, lead Lead, logger hclog.Logger) {
	var wg sync.WaitGroup
	defer wg.Wait()
	// A job has one driver at a time, so the calls of a replaced rollout end before the next one plans.
	var driven sync.Map
	ended := make(chan struct{}, 1)
	duty.Loop{Retry: retryPause, Wake: ended}.Run(ctx, func(round *duty.Round) error {
		for r := range jobs.ActiveRollouts(round.Watch(lead.Stale())) {
			if _, taken := driven.LoadOrStore(r.Key, nil); taken {
				continue
			}
			d := &rolloutDriver{Service: s, lead: lead, silentSince: make([]time.Time, len(r.Targets)),
				logger: logger.With("project_id", r.ProjectID, "job", r.Job, "rollout", r.ID)}
			wg.Go(func() {
				d.run(ctx, r.Key, r.ID)
				driven.Delete(r.Key)
				select {
				case ended <- struct{}{}:
				default:
				}
			})
		}
		return nil
	})
}

// rolloutDriver runs one rollout. It has only timers of its own, so a new leader continues from the state.
type rolloutDriver struct {
	*Service
	lead        Lead
	logger      hclog.Logger
	silentSince []time.Time // for each target, the beginning of the first of its last calls that have all failed
}

func (d *rolloutDriver) run(ctx context.Context, key jobs.Key, id string) {
	defer duty.Report(ctx, subjectOf(key), nil)
	ctx, end := context.WithCancel(ctx)
	defer end()
	pause := leastRolloutPause
	duty.Loop{Subject: subjectOf(key), Retry: mostRolloutPause}.Run(ctx, func(round *duty.Round) error {
		r := jobs.GetRollout(d.lead.Stale(), key)
		if !r.Active() || r.ID != id {
			end()
			return nil
		}
		next, err := d.round(ctx, r)
		if err == nil && ctx.Err() == nil && !reflect.DeepEqual(next, r.RolloutProgress) {
			_, err = jobs.RolloutAdvance.Propose(ctx, d.lead,
				&jobs.RolloutAdvanceRequest{Key: key, ID: id, Progress: next, Now: d.Compute.Time()})
			if pause = leastRolloutPause; err == nil && next.Stage != r.Stage {
				d.logger.Info("rollout advanced", "status", next.Stage, "reason", next.Reason)
			}
		}
		if err != nil && !structs.IsKind(err, structs.KindConflict) {
			return err
		}
		round.After(pause)
		pause = min(pause+pause/2, mostRolloutPause)
		return nil
	})
}

// round takes one step in each region that has one, and returns the progress after them.
func (d *rolloutDriver) round(ctx context.Context, r *jobs.Rollout) (jobs.RolloutProgress, error) {
	next := r.RolloutProgress
	if next.Regions = slices.Clone(r.Regions); r.Cancel {
		next.Stage, next.Reason = jobs.StageCancelled, cmp.Or(r.Reason, "a user has cancelled it")
		return next, nil
	}
	token, err := d.Tokens.Recheck(&policy.Token{UserID: r.Owner.UserID, ProjectID: r.ProjectID,
		TrustID: r.Owner.TrustID, ApplicationCredID: r.Owner.ApplicationCredID, IssuedAt: d.Compute.Time()})
	if structs.IsKind(err, structs.KindUnavailable) {
		return next, err
	} else if err != nil || d.Signer == nil {
		next.Stage = jobs.StageFailed
		next.Reason = fmt.Sprintf("its user %s, or that user's role, trust or application credential, is gone",
			r.Owner.UserID)
		return next, nil
	}
	text, err := d.Signer.Renew(token, tokenLife)
	if err != nil {
		return next, err
	}
	mark := api.RolloutMark{ID: r.ID, Region: regions.Own(d.lead.Stale())}
	for _, t := range r.Targets {
		mark.Regions = append(mark.Regions, t.Region)
	}
	var wg sync.WaitGroup
	for i := range r.Targets {
		c := &regionCall{RegionProgress: &next.Regions[i], target: &r.Targets[i], mark: mark}
		if step := c.step(r.Stage); step != nil {
			wg.Go(func() { d.take(ctx, c, step, text, &d.silentSince[i]) })
		}
	}
	wg.Wait()
	decideRollout(r, &next)
	return next, nil
}

// take takes a step with a token, and records a failure in the region's progress.
func (d *rolloutDriver) take(ctx context.Context, c *regionCall, step func(context.Context) error, token string,
	silentSince *time.Time) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	c.open(d.Transport(c.target.Region), token)
	began := time.Now()
	c.Reason = ""
	err := duty.Guard(ctx, func() error { return step(ctx) })
	if err == nil {
		*silentSince = time.Time{}
		return
	}
	if silentSince.IsZero() {
		*silentSince = began
	}
	reason, final := explainCall(err)
	if !final && time.Since(*silentSince) >= c.target.Deadline {
		reason, final = fmt.Sprintf("unreachable for %s: %s", brief(c.target.Deadline), reason), true
	}
	if final && c.Stage == jobs.StageReverting {
		reason = "not reverted: " + reason
	}
	if c.Reason = clip.Middle(reason, maxReason); final {
		c.Stage, *silentSince = jobs.StageFailed, time.Time{}
	}
}

// decideRollout sets the stage that follows from those of the regions, and gives regions their turn.
func decideRollout(r *jobs.Rollout, next *jobs.RolloutProgress) {
	count := map[jobs.Stage]int{}
	for i, p := range next.Regions {
		if count[p.Stage]++; p.Stage == jobs.StageFailed && next.Reason == "" {
			next.Reason = fmt.Sprintf("region %s: %s", r.Targets[i].Region, p.Reason)
		}
	}
	deploying := count[jobs.StageDeploying] + count[jobs.StageWaiting]
	switch failed := next.Reason != ""; {
	case failed && r.Revert && r.Stage == jobs.StageDeploying:
		next.Stage = jobs.StageReverting
		for i := range next.Regions {
			if p := &next.Regions[i]; p.Begun {
				p.Stage = jobs.StageReverting
			}
		}
	case failed && deploying+count[jobs.StageReverting] == 0:
		next.Stage = jobs.StageFailed
	case failed, count[jobs.StagePlanning] > 0:
	case count[jobs.StagePlanned]+count[jobs.StageCopying] > 0:
		next.Stage = jobs.StageCopying
	case count[jobs.StageSuccessful] == len(next.Regions):
		next.Stage = jobs.StageSuccessful
	default:
		next.Stage = jobs.StageDeploying
		for i := range next.Regions {
			if p := &next.Regions[i]; p.Stage == jobs.StageReady && deploying < r.MaxParallel {
				p.Stage, p.Begun, deploying = jobs.StageDeploying, true, deploying+1
			}
		}
	}
}

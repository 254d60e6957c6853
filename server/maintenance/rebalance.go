package maintenance

import (
	"context"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/clip"
	"github.com/kilonova-cloud/kilonova/nomadlike/duty"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/moves"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/whatif"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// The rules for the rebalancer.
var (
	RuleRebalance     = policy.Define("kilonova:rebalance:run", policy.Admin)
	RulePlanRebalance = policy.Define("kilonova:rebalance:plan", policy.Admin)
)

// The modes of the rebalancer.
const (
	ModeOff    = "off"
	ModeReport = "report" // the leader's cycles only compute moves
	ModeAuto   = "auto"
)

// Settings configure the rebalancer. website/docs/configuration.md describes them.
type Settings struct {
	Mode      string
	Interval  time.Duration
	Threshold int // in points of load
	Hold      int
	MaxMoves  int
	Cooldown  time.Duration
}

// Settings returns the present settings.
func (s *Service) Settings() Settings { return *s.settings.Load() }

// Configure replaces the settings.
func (s *Service) Configure(settings Settings) {
	s.settings.Store(&settings)
	select {
	case s.configured <- struct{}{}:
	default:
	}
}

// PlanRebalance returns the cycle that Rebalance would run, and the index of the state.
func (s *Service) PlanRebalance(ctx context.Context, caller policy.Caller) (*moves.Rebalance, uint64, error) {
	if err := caller.Authorize(RulePlanRebalance, caller.Own()); err != nil {
		return nil, 0, err
	}
	c, err := s.planCycle(ctx, true)
	if err != nil {
		return nil, 0, err
	}
	return c.record, c.before.Index(), nil
}

// Rebalance runs one cycle in any mode, and returns when its moves have begun. It does not wait for
// Settings.Hold.
func (s *Service) Rebalance(ctx context.Context, caller policy.Caller) (*moves.Rebalance, error) {
	if err := caller.Authorize(RuleRebalance, caller.Own()); err != nil {
		return nil, err
	}
	return fsm.Retry(ctx, s.core, func(state.Reader) (*moves.Rebalance, error) {
		return s.runCycle(ctx, s.core, &caller)
	})
}

// ResumeRebalance lets the zones go on that failed moves have stopped.
func (s *Service) ResumeRebalance(ctx context.Context, caller policy.Caller) (*moves.Rebalance, error) {
	if err := caller.Authorize(RuleRebalance, caller.Own()); err != nil {
		return nil, err
	}
	return fsm.Retry(ctx, s.core, func(rd state.Reader) (*moves.Rebalance, error) {
		record := moves.GetRebalance(rd)
		for i := range record.Zones {
			z := &record.Zones[i]
			if Stopped(z) {
				z.Rests = ""
			}
			z.Failures, z.LastError = 0, ""
		}
		_, err := commands.Rebalance.Propose(ctx, s.core, &commands.RebalanceRequest{Record: *record})
		return record, err
	})
}

// maxFailures is the number of failed moves in a row that stop a zone.
const maxFailures = 3

// Stopped reports whether a zone waits for ResumeRebalance.
func Stopped(z *moves.Zone) bool { return z.Failures >= maxFailures }

// runCycle records a cycle and begins its moves. by is the user who asks for it, or nil for the leader.
func (s *Service) runCycle(ctx context.Context, p fsm.Proposer, by *policy.Caller) (*moves.Rebalance, error) {
	c, err := s.planCycle(ctx, by != nil)
	if err != nil {
		return nil, err
	}
	r := &commands.RebalanceRequest{Record: *c.record}
	for i := range r.Record.Moves {
		if m := &r.Record.Moves[i]; m.Status == moves.MoveProposed && (by != nil || c.Mode == ModeAuto) {
			ins := instances.GetInstance(c.before, m.InstanceID)
			op := compute.MoveRequest(c.before, actor(by, ins), ins, kindOf(ins), s.compute.Time())
			op.Operation.Args.Pin = &instances.Pin{Host: m.To.Host}
			m.Status, m.OperationID, r.Operations = moves.MoveRunning, op.Operation.ID, append(r.Operations, *op)
		}
	}
	_, err = commands.Rebalance.Propose(ctx, p, r)
	return &r.Record, err
}

// actor returns the user in whose name an operation runs. The leader's own, like its evacuations, are those
// of the instance's user.
func actor(by *policy.Caller, ins *instances.Instance) policy.Caller {
	if by != nil {
		return *by
	}
	return policy.Caller{UserID: ins.UserID, ProjectID: ins.ProjectID, RequestID: "req-" + nomadlike.NewUUID()}
}

func (s *Service) planCycle(ctx context.Context, manual bool) (c *cycle, err error) {
	err = s.compute.Simulate(ctx, func(ctx context.Context, sim *whatif.Simulation) error {
		c = newCycle(sim, s.Settings(), s.compute.Time(), manual)
		// Spreads that cannot be restored must leave time for the loads.
		first, cancel := context.WithTimeout(ctx, s.compute.SimulationTime/2)
		defer cancel()
		c.restoreSpreads(first)
		c.record.Partial = first.Err() != nil
		c.shedLoad(ctx)
		c.record.Partial = c.record.Partial || ctx.Err() != nil
		return nil
	})
	return c, err
}

// KeepBalance runs the cycles of the rebalancer, and follows its moves in every mode, until ctx ends. Only
// the leader may call it. The first cycle comes after one interval, in which hosts find the leader.
func (s *Service) KeepBalance(ctx context.Context, lead duty.Lead, logger hclog.Logger) {
	last := time.Now()
	duty.Loop{Pace: pace, Retry: retryPause, Wake: s.configured}.Run(ctx, func(round *duty.Round) error {
		settings := s.Settings()
		acted, err := s.followMoves(ctx, lead, round.Watch(lead.Stale()))
		if !acted && settings.Mode != ModeOff && time.Since(last) >= settings.Interval {
			acted = true
			err = duty.Guard(ctx, func() error { return s.runLoggedCycle(ctx, lead, logger) })
			if !structs.IsChanged(err) && !structs.IsKind(err, structs.KindBusy) {
				// The cycle is not repeated, so its error must outlast the rounds until the next one.
				duty.Report(ctx, "last cycle", err)
				last, err = time.Now(), nil
			}
		}
		switch {
		case structs.IsChanged(err):
			round.After(retryPause)
		case err != nil:
			return err
		case acted:
			round.After(0)
		case settings.Mode == ModeOff:
			duty.Report(ctx, "last cycle", nil)
		default:
			round.After(settings.Interval - time.Since(last))
		}
		return nil
	})
}

// runLoggedCycle runs a cycle of the leader, and logs the moves that run after it.
func (s *Service) runLoggedCycle(ctx context.Context, p fsm.Proposer, logger hclog.Logger) error {
	record, err := s.runCycle(ctx, p, nil)
	if err != nil {
		return err
	}
	for _, m := range record.Moves {
		if m.Status == moves.MoveRunning {
			logger.Info("rebalancer is moving an instance", "instance_id", m.InstanceID, "from", m.From.Host,
				"to", m.To.Host, "reason", m.Reason)
		}
	}
	return nil
}

// followMoves records the end of one move, or confirms a cold one. It reports whether there was any.
func (s *Service) followMoves(ctx context.Context, p fsm.Proposer, rd state.Reader) (bool, error) {
	record := moves.GetRebalance(rd)
	for i := range record.Moves {
		m := &record.Moves[i]
		op, ins := instances.GetOperation(rd, m.OperationID), instances.GetInstance(rd, m.InstanceID)
		switch {
		case m.Status != moves.MoveRunning || op != nil && !op.Status.Final():
			continue
		case op == nil || ins == nil || op.Status == instances.OpCancelled: // says nothing about the zone
			m.Status, m.Error = moves.MoveFailed, "another operation has ended it"
		case op.Status == instances.OpFailed:
			endMove(record, m, failure(op))
		case op.Kind == instances.OpMigrate && ins.MigrationID == op.MigrationID:
			if ins.OperationID != "" {
				continue
			}
			by := policy.Caller{UserID: op.UserID, ProjectID: op.ProjectID, RequestID: op.RequestID}
			confirm := compute.MoveRequest(rd, by, ins, instances.OpConfirmResize, s.compute.Time())
			m.OperationID = confirm.Operation.ID
			_, err := commands.Rebalance.Propose(ctx, p, &commands.RebalanceRequest{Record: *record,
				Operations: []instances.OperationCreateRequest{*confirm}})
			if !refusal(err) {
				return true, err
			}
			endMove(record, m, clip.Middle(err.Error(), maxReason))
		default:
			endMove(record, m, "")
		}
		_, err := commands.Rebalance.Propose(ctx, p, &commands.RebalanceRequest{Record: *record})
		return true, err
	}
	return false, nil
}

// endMove records the result of a move; problem is "" for a success.
func endMove(record *moves.Rebalance, m *moves.Move, problem string) {
	switch z := record.Zone(m.Zone); {
	case problem != "":
		m.Status, m.Error, z.Failures, z.LastError = moves.MoveFailed, problem, z.Failures+1, problem
	case Stopped(z):
		m.Status = moves.MoveSucceeded
	default:
		m.Status, z.Failures, z.LastError = moves.MoveSucceeded, 0, ""
	}
}

package cluster

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/kilonova-cloud/kilonova/internal/clock"
	"github.com/kilonova-cloud/kilonova/nomadlike/duty"
	"github.com/kilonova-cloud/kilonova/nomadlike/event"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
)

// leaderDuty is a job that only the leader does. start must not block for long. It returns the function
// that stops the duty, or nil if the duty is already complete.
type leaderDuty struct {
	name  string
	start func(ctx context.Context) (stop func(), err error)
}

// leaderDuties returns the duties in the order in which they start after the barrier. They stop in
// reverse order.
func (s *Server) leaderDuties() []leaderDuty {
	list := []leaderDuty{
		{"cluster-settings", s.ensureSettings},
		{"interrupted-restores", s.abortRestores},
		{"recovery", s.finishRecovery},
		{"role-implications", s.ensureImplications},
		{"token-keys", periodic(time.Minute, nil, s.rotateTokenKeys)},
		{"evaluation-broker", s.startBroker},
		{"plan-applier", s.startPlanApplier},
		{"evaluation-reviver", periodic(10*time.Second, nil, s.reviveEvaluations)},
		{"host-leases", s.startLeases},
		{"heartbeat-reports", periodic(time.Second, nil, s.writeBeatReports)},
		{"host-suspects", s.suspectFailed},
		{"silent-hosts", periodic(time.Second, nil, s.suspectSilent)},
		{"lost-hosts", periodic(time.Second, nil, (&lostHosts{s: s}).run)},
		{"stop-lists", periodic(time.Minute, nil, s.withdrawStops)},
		{"operation-deadlines", periodic(time.Second, nil, (&deadlines{s: s}).run)},
		{"raft-members", periodic(10*time.Second, s.signals.of("raft-members"),
			s.reconcileMembers)},
		{"raft-promotions", s.startPromotions},
		{"server-survey", s.startSurveys},
		{"state-checks", s.startStateChecks},
		{gatewayDuty, periodic(10*time.Second, s.signals.of(gatewayDuty), s.placeGateways)},
		{balancerDuty, periodic(5*time.Second, s.signals.of(balancerDuty), s.placeBalancers)},
		{"volume-repair", periodic(10*time.Second, nil, s.repairVolumes)},
		{"volume-follow", periodic(2*time.Second, nil, s.followGuests)},
		{"volume-stores", periodic(5*time.Second, nil, (&storeLog{logger: s.logger, state: s.Stale}).run)},
		{"reclaimer", periodic(time.Minute, nil, s.reclaim)},
		{"shelved-offloader", periodic(time.Minute, nil, s.offloadShelved)},
		{"resize-confirmer", periodic(timeoutPeriod, nil, func(ctx context.Context) error {
			return s.confirmResizes(ctx, s.cfg.ConfirmResizeAfter)
		})},
		{"rescue-timeouts", periodic(timeoutPeriod, nil, func(ctx context.Context) error {
			return s.endRescues(ctx, s.cfg.UnrescueAfter)
		})},
		{"verdict-expiry", periodic(time.Second, nil, s.expireVerdicts)},
		{"reaper", s.startReaper},
	}
	if every := s.cfg.VolumeUsageInterval; every > 0 {
		list = append(list, leaderDuty{"volume-usage", periodic(every, nil, s.measureVolumes)})
	}
	for _, d := range s.cfg.Duties {
		list = append(list, leaderDuty{d.Name, func(ctx context.Context) (func(), error) {
			return d.Start(ctx, Lead{asLeader{s}})
		}})
	}
	return list
}

// Duty is a job of the leader that another package defines. Start is called each time this server
// becomes the leader, and must not block. When the leadership ends, ctx is cancelled and stop is
// called, which must wait until the duty has ended. ctx is one for the functions of package duty.
type Duty struct {
	Name  string
	Start func(ctx context.Context, l Lead) (stop func(), err error)
}

// Lead gives a Duty access to the leader. Its proposals are never forwarded to another server: they
// fail if this server is no longer the leader.
type Lead struct{ asLeader }

// Stale returns the present state of this server. It includes everything that was committed before
// the server became the leader.
func (l Lead) Stale() state.Reader { return l.s.Stale() }

// WallClock returns the clock of this server.
func (l Lead) WallClock() *clock.Guard { return l.s.clock }

// Events returns the change stream.
func (l Lead) Events() *event.Broker { return l.s.Events() }

// monitorLeadership starts the duties when this server becomes the leader, and stops them when it
// loses the leadership. If it has lost and regained it in between, the duties restart.
func (s *Server) monitorLeadership(ctx context.Context) {
	var stop func()
	lose := func() {
		if stop != nil {
			stop()
			stop = nil
		}
	}
	defer func() { lose() }()
	for {
		select {
		case leads := <-s.node.LeaderCh():
			lose()
			if leads {
				stop = s.lead(ctx)
			}
		case run := <-s.withoutDuties:
			led := stop != nil
			lose()
			run()
			if led { // if the leadership has ended meanwhile, LeaderCh reports it next
				stop = s.lead(ctx)
			}
		case <-ctx.Done():
			return
		}
	}
}

func (s *Server) setEstablished(l *leadership) {
	s.mu.Lock()
	s.leadership = l
	s.mu.Unlock()
}

// lead runs the duties until the returned function is called. If the duties cannot start, establish
// transfers the leadership; if no other server takes it, lead tries again.
func (s *Server) lead(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		s.resignOnBadDisk(ctx)
		cancel() // Raft reports the end of the leadership only when the disk answers
	})
	wg.Add(1)
	go func() {
		defer wg.Done()
		for attempt := 0; ctx.Err() == nil && !s.establish(ctx); attempt++ {
			pause(ctx, attempt)
		}
	}()
	return func() { cancel(); wg.Wait() }
}

// establish waits for the barrier, starts the duties, and stops them when ctx ends. It returns
// false if the barrier or a duty has failed.
func (s *Server) establish(ctx context.Context) bool {
	// Read the term before the barrier, which proves nothing about a later term.
	term := s.node.Term()
	if err := s.node.Barrier(30 * time.Second); err != nil {
		s.logger.Error("barrier of the new leader failed, transferring leadership", "error", err)
		_ = s.node.TransferLeadership()
		return false
	}
	s.logger.Info("this server leads the cluster", "server_id", s.cfg.ID, "index", s.store.Index())
	var stops []func()
	defer func() {
		for _, f := range slices.Backward(stops) {
			f()
		}
		s.duties.StepDown()
		s.logger.Info("this server no longer leads", "server_id", s.cfg.ID)
	}()
	for _, d := range s.leaderDuties() {
		if ctx.Err() != nil {
			return false
		}
		named := s.duties.ForLeader(ctx, d.name)
		var stop func()
		err := duty.Guard(named, func() (err error) {
			stop, err = d.start(named)
			return err
		})
		if err != nil {
			duty.Report(named, "start", err)
			s.logger.Error("leader duty failed to start, transferring leadership", "duty", d.name, "error", err)
			_ = s.node.TransferLeadership()
			return false
		}
		if stop != nil {
			stops = append(stops, stop)
		}
	}
	s.setEstablished(&leadership{ctx, term, time.Now()})
	<-ctx.Done()
	return true
}

// periodic returns the start function of a duty that calls run at once, then periodically, and
// after each signal.
func periodic(period time.Duration, signal <-chan struct{},
	run func(ctx context.Context) error) func(context.Context) (func(), error) {
	return func(ctx context.Context) (func(), error) {
		return duty.Go(ctx, func(ctx context.Context) {
			duty.Loop{Every: period, Wake: signal}.Run(ctx, func(*duty.Round) error { return run(ctx) })
		}), nil
	}
}

// Duties returns the runner of this server's background work.
func (s *Server) Duties() *duty.Runner { return &s.duties }

// dutySignals has the channels that wake duties.
type dutySignals struct {
	mu      sync.Mutex
	signals map[string]chan struct{}
}

// of returns the channel that wakes the named duty.
func (l *dutySignals) of(name string) chan struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.signals == nil {
		l.signals = map[string]chan struct{}{}
	}
	c, ok := l.signals[name]
	if !ok {
		c = make(chan struct{}, 1)
		l.signals[name] = c
	}
	return c
}

// wake makes the named duty run as soon as possible.
func (l *dutySignals) wake(name string) {
	select {
	case l.of(name) <- struct{}{}:
	default: // a signal is already pending
	}
}

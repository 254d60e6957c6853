package cluster

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/event"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
)

// duty is a job that only the leader does. start must not block for long. It returns the function
// that stops the duty, or nil if the duty is already complete.
type duty struct {
	name  string
	start func(ctx context.Context) (stop func(), err error)
}

// leaderDuties returns the duties in the order in which they start after the barrier. They stop in
// reverse order.
func (s *Server) leaderDuties() []duty {
	list := []duty{
		{"cluster-settings", s.ensureSettings},
		{"interrupted-restores", s.abortRestores},
		{"recovery", s.finishRecovery},
		{"role-implications", s.ensureImplications},
		{"token-keys", s.periodic("token-keys", time.Minute, nil, s.rotateTokenKeys)},
		{"evaluation-broker", s.startBroker},
		{"plan-applier", s.startPlanApplier},
		{"evaluation-reviver", s.periodic("evaluation-reviver", 10*time.Second, nil, s.reviveEvaluations)},
		{"host-leases", s.startLeases},
		{"heartbeat-reports", s.periodic("heartbeat-reports", time.Second, nil, s.writeBeatReports)},
		{"host-suspects", s.suspectFailed},
		{"silent-hosts", s.periodic("silent-hosts", time.Second, nil, s.suspectSilent)},
		{"lost-hosts", s.periodic("lost-hosts", time.Second, nil, (&lostHosts{s: s}).run)},
		{"operation-deadlines", s.periodic("operation-deadlines", time.Second, nil, (&deadlines{s: s}).run)},
		{"raft-members", s.periodic("raft-members", 10*time.Second, s.duties.signal("raft-members"),
			s.reconcileMembers)},
		{"raft-promotions", s.startPromotions},
		{"server-survey", s.startSurveys},
		{"state-checks", s.startStateChecks},
		{gatewayDuty, s.periodic(gatewayDuty, 10*time.Second, s.duties.signal(gatewayDuty), s.placeGateways)},
		{"volume-repair", s.periodic("volume-repair", 10*time.Second, nil, s.repairVolumes)},
		{"reclaimer", s.periodic("reclaimer", time.Minute, nil, s.reclaim)},
		{"shelved-offloader", s.periodic("shelved-offloader", time.Minute, nil, s.offloadShelved)},
		{"resize-confirmer", s.periodic("resize-confirmer", timeoutPeriod, nil, func(ctx context.Context) error {
			return s.confirmResizes(ctx, s.cfg.ConfirmResizeAfter)
		})},
		{"rescue-timeouts", s.periodic("rescue-timeouts", timeoutPeriod, nil, func(ctx context.Context) error {
			return s.endRescues(ctx, s.cfg.UnrescueAfter)
		})},
		{"verdict-expiry", s.periodic("verdict-expiry", time.Second, nil, s.expireVerdicts)},
		{"reaper", s.startReaper},
	}
	if every := s.cfg.VolumeUsageInterval; every > 0 {
		list = append(list, duty{"volume-usage", s.periodic("volume-usage", every, nil, s.measureVolumes)})
	}
	for _, d := range s.cfg.Duties {
		list = append(list, duty{d.Name, func(ctx context.Context) (func(), error) {
			return d.Start(ctx, Lead{asLeader{s}})
		}})
	}
	return list
}

// Duty is a job of the leader that another package defines. Start is called each time this server
// becomes the leader, and must not block. When the leadership ends, ctx is cancelled and stop is
// called, which must wait until the duty has ended.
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
		s.duties.clear()
		s.logger.Info("this server no longer leads", "server_id", s.cfg.ID)
	}()
	for _, d := range s.leaderDuties() {
		if ctx.Err() != nil {
			return false
		}
		stop, err := d.start(ctx)
		s.duties.started(d.name, err)
		if err != nil {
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
// after each signal. run must be idempotent, because the next call is the retry after an error. The
// last error is shown to operators, and logged when it changes.
func (s *Server) periodic(name string, period time.Duration, signal <-chan struct{},
	run func(ctx context.Context) error) func(context.Context) (func(), error) {
	return func(parent context.Context) (func(), error) {
		ctx, cancel := context.WithCancel(parent)
		done := make(chan struct{})
		go func() {
			defer close(done)
			timer := time.NewTimer(0)
			defer timer.Stop()
			for {
				select {
				case <-timer.C:
				case <-signal:
				case <-ctx.Done():
					return
				}
				timer.Reset(period) // before run: the period is measured from the start of each run
				s.duties.ran(s.logger, name, run(ctx))
			}
		}()
		return func() { cancel(); <-done }, nil
	}
}

// dutyList has the status of the duties for operators, and the signals that wake them.
type dutyList struct {
	mu      sync.Mutex
	list    []nomadlike.DutyStatus
	signals map[string]chan struct{}
}

// signal returns the channel that wakes the named duty.
func (l *dutyList) signal(name string) chan struct{} {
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
func (l *dutyList) wake(name string) {
	select {
	case l.signal(name) <- struct{}{}:
	default: // a signal is already pending
	}
}

func (l *dutyList) started(name string, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	st := nomadlike.DutyStatus{Name: name, Running: err == nil}
	if err != nil {
		st.LastErr = err.Error()
	}
	l.list = append(l.list, st)
}

func (l *dutyList) ran(logger hclog.Logger, name string, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for i := range l.list {
		d := &l.list[i]
		if d.Name != name {
			continue
		}
		d.Runs++
		was := d.LastErr
		d.LastErr = ""
		if err != nil {
			d.LastErr = err.Error()
			if was != d.LastErr {
				logger.Warn("leader duty failed, retrying", "duty", name, "error", err)
			}
		}
	}
}

func (l *dutyList) clear() {
	l.mu.Lock()
	l.list = nil
	l.mu.Unlock()
}

func (l *dutyList) status() []nomadlike.DutyStatus {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.list)
}

package cluster

import (
	"cmp"
	"context"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/kilonova-cloud/kilonova/internal/oldfault"
	"github.com/kilonova-cloud/kilonova/nomadlike/cluster/lease"
	"github.com/kilonova-cloud/kilonova/nomadlike/duty"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/rpc"
	"github.com/kilonova-cloud/kilonova/nomadlike/scheduler"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/operation"
)

// leases guards the leader's lease table.
type leases struct {
	mu    sync.Mutex
	ttl   time.Duration // with the margin
	table *lease.Table  // nil while this server does not lead
	wake  chan struct{}
	// clock goes evenly whatever is done to the computer's: setting that must end no lease. It is
	// of use in this process only.
	clock func() structs.Time
	// checked is when ended ran last. No lease ends before graceEnd.
	checked, graceEnd structs.Time
	// ending has the hosts that are being proposed as down.
	ending   map[structs.HostID]bool
	recovery leaseRecovery

	// stretch multiplies leases and intervals if there are more hosts than capacity; see stretchFor.
	stretch  time.Duration
	capacity float64
	// nextAsk is the earliest time at which another host is asked to record a longer lease.
	nextAsk  structs.Time
	askEvery time.Duration
}

// shortestPause is the time between two checks of the leases from which the server counts as paused.
const shortestPause = 2 * time.Second

func (l *leases) init(ttl time.Duration) {
	began := time.Now()
	l.ttl, l.wake, l.clock = ttl, make(chan struct{}, 1), func() structs.Time {
		return structs.TimeOf(began).Add(time.Since(began))
	}
}

// startLeases gives every host that is not down a whole new lease: the leader before may have
// renewed it a moment ago.
func (s *Server) startLeases(ctx context.Context) (func(), error) {
	recovery := newLeaseRecovery(s.store.Snapshot(), s.logger)
	s.leases.mu.Lock()
	s.leases.recovery = recovery
	s.leases.table, s.leases.checked = lease.New(s.leases.ttl), s.leases.clock()
	s.leases.mu.Unlock()
	for h := range instances.Hosts(s.store.Snapshot()) { // what is committed after this moment leaseCommitted sees
		s.leases.cover(h)
	}
	s.leases.mu.Lock()
	s.leases.stretch = stretchFor(s.leases.table.Len(), s.leases.capacity, 1)
	s.leases.mu.Unlock()
	stop := duty.Go(ctx, s.watchLeases)
	return func() {
		stop()
		s.leases.mu.Lock()
		s.leases.table, s.leases.recovery = nil, leaseRecovery{}
		s.leases.mu.Unlock()
	}, nil
}

// leaseCommitted keeps true, on the leader, that every host that is not down has a lease, or nobody
// would ever find out that its client is gone: who took in a registration need not lead any more
// when it is committed.
func (s *Server) leaseCommitted(_ uint64, changes []state.Change) {
	for _, c := range changes {
		if h, ok := c.After.(*instances.Host); ok && h.Status == instances.HostDown {
			s.leases.drop(h.ID)
		} else if ok {
			s.leases.cover(h)
		}
	}
}

// cover grants a lease to a host that has none at its epoch and should. It is called by commits, so
// nothing that holds mu may use the store.
func (l *leases) cover(h *instances.Host) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.table == nil || h.Status == instances.HostDown {
		return
	}
	if epoch, ok := l.table.Epoch(h.ID); !ok || epoch < h.Epoch {
		l.table.Grant(h.ID, h.Epoch, l.clock())
		l.table.Extend(h.ID, l.clock().Add(withMargin(h.LongestLease))) // of a leader with other settings
		l.changed()
	}
}

// ended adds to pending the hosts whose lease has ended, takes out those that have one again, and
// returns for how long nothing more ends.
//
// After a pause of this server, heartbeats wait in its sockets, or their senders have given up. So no
// lease ends until the hosts have had the time for one more beat. The same holds while hosts are still
// reaching a new leader for the first time: the rest may be queued behind them.
func (l *leases) ended(pending []instances.HostStatusChange,
	beat time.Duration) ([]instances.HostStatusChange, time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	at := l.clock()
	l.stretch = stretchFor(l.table.Len(), l.capacity, l.stretch)
	if at.Sub(l.checked) > shortestPause {
		l.graceEnd = at.Add(beat*l.stretch + shortestPause)
	}
	if len(l.recovery.awaited) > 0 && l.recovery.arrived != 0 {
		l.graceEnd = max(l.graceEnd, l.recovery.arrived.Add(beat))
	}
	if l.checked = at; at < l.graceEnd {
		return l.withoutLease(pending), l.graceEnd.Sub(at)
	}
	for _, e := range l.table.Expire(at) {
		l.recovery.settle(e.HostID, false)
		pending = append(pending, instances.HostStatusChange{
			HostID: e.HostID, Epoch: e.Epoch, Status: instances.HostDown,
			Reason: "its client did not renew its lease for " + (l.ttl * l.stretch).Round(time.Second).String()})
	}
	pending = l.withoutLease(pending)
	if next := l.table.Next(); next != 0 {
		return pending, max(next.Sub(l.clock()), time.Millisecond)
	}
	return pending, time.Minute
}

// withoutLease removes the hosts that have a lease again, and marks the others as ending. The
// caller holds mu.
func (l *leases) withoutLease(pending []instances.HostStatusChange) []instances.HostStatusChange {
	l.ending = map[structs.HostID]bool{}
	return slices.DeleteFunc(pending, func(c instances.HostStatusChange) bool {
		_, again := l.table.Epoch(c.HostID)
		l.ending[c.HostID] = !again
		return again
	})
}

// changed makes the watcher look again.
func (l *leases) changed() {
	select {
	case l.wake <- struct{}{}:
	default:
	}
}

// watchLeases proposes the hosts down whose lease has ended. A proposal that fails is made again,
// unless the host registered meanwhile. Each is made once: a repetition behind watchLeases' back
// might come after the registration.
func (s *Server) watchLeases(ctx context.Context) {
	var pending []instances.HostStatusChange
	var wait time.Duration
	beat := time.Duration(s.beatMS()) * time.Millisecond
	for {
		pending, wait = s.leases.ended(pending, beat)
		if len(pending) > 0 {
			part := pending[:min(len(pending), hostsPerCommand)] // ended checks the others again
			err := duty.Do(ctx, "", func() error { return proposeStatus(ctx, asLeader{s}, part) })
			if err == nil {
				for _, c := range part {
					s.logger.Warn("a host is down", "host_id", c.HostID, "reason", c.Reason)
				}
				pending = pending[len(part):]
				continue
			}
			wait = 100 * time.Millisecond
		} else {
			duty.Report(ctx, "", nil)
		}
		t := time.NewTimer(min(wait, shortestPause/4))
		select {
		case <-t.C:
		case <-s.leases.wake:
		case <-ctx.Done():
			t.Stop()
			return
		}
		t.Stop()
	}
}

// suspectFailed looks once, when leadership begins, at the clients that gossip had lost by then:
// nobody led who would have acted on that news.
func (s *Server) suspectFailed(ctx context.Context) (func(), error) {
	var failed []string
	for _, m := range s.gossip.Members() {
		if m.Status == "failed" && m.Tags.Role != "server" {
			failed = append(failed, m.Tags.RPCAddr)
		}
	}
	// Heartbeats are answered only after all duties have started, and must not wait for this write.
	return duty.Go(ctx, func(ctx context.Context) { s.suspectHosts(ctx, failed) }), nil
}

// renew renews a running lease. It refuses while the end of the previous one is being proposed,
// because that entry would make a host down that counts on its lease. The caller holds mu.
func (l *leases) renew(id structs.HostID, epoch uint64) bool {
	if l.table == nil || l.ending[id] {
		return false
	}
	_, ok := l.table.Renew(id, epoch, l.clock())
	if ok && l.recovery.awaited[id] {
		l.recovery.arrived = l.clock()
		l.recovery.settle(id, true)
	}
	return ok
}

// drop removes the lease of a host that is down.
func (l *leases) drop(id structs.HostID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.table != nil {
		l.table.Drop(id)
	}
	delete(l.ending, id)
	l.recovery.settle(id, false)
}

// hostRegister is Host.Register: a client's first word, and whenever what it says of its host
// changes.
func (s *Server) hostRegister(ctx context.Context,
	req *instances.HostRegisterRequest) (*instances.HostRegisterResponse, error) {
	if !s.isEstablished() {
		if addr, ok := s.otherLeader(); ok {
			return rpc.Call[instances.HostRegisterResponse](ctx, s.pool, addr, "Host.Register", req)
		}
		return nil, structs.Errorf(structs.KindUnavailable, "there is no leader to register with now")
	}
	if err := requireHost(req.Host.ID); err != nil {
		return nil, err
	}
	if err := requireRelease("host", req.Host.Name, req.Host.Format); err != nil {
		return nil, err
	}
	if err := req.Host.Topology.Validate(); err != nil {
		return nil, structs.Errorf(structs.KindInvalid, "host %s reports invalid hardware: %v", req.Host.Name, err)
	}
	r := *req
	if r.Network != nil {
		if err := s.registerNetwork(ctx, &r.Host, *r.Network); err != nil {
			return nil, err
		}
		r.Network = nil
	}
	r.Now, r.Host.Class = now(), scheduler.ClassOf(&req.Host)
	r.Host.LongestLease = s.cfg.LeaseTTL * s.leases.stretched()   // its first heartbeat gets that lease
	h, err := commands.HostRegister.Propose(ctx, asLeader{s}, &r) // the commit proves the leadership
	if err != nil {
		return nil, s.noLeader(err)
	}
	s.leases.mu.Lock()
	ok := s.leases.renew(h.ID, h.Epoch)
	s.leases.mu.Unlock()
	if !ok {
		return nil, structs.Errorf(structs.KindUnavailable, "the lease ended during the registration: try again")
	}
	st := s.store.Snapshot()
	return &instances.HostRegisterResponse{Host: h, LeaseTTLMS: s.cfg.LeaseTTL.Milliseconds(), BeatMS: s.beatMS(),
		Stop: stopList(st, h.ID, h.Epoch), Launched: launchedOn(st, h)}, nil
}

// launchedOn returns HostRegisterResponse.Launched.
func launchedOn(r state.Reader, h *instances.Host) (ids []string) {
	if !h.BareMetal() {
		return nil
	}
	for ins := range instances.LiveInstancesOnHost(r, h.ID) {
		op := instances.GetOperation(r, ins.OperationID)
		arriving := op != nil && operation.Places(op.Kind) // it may have run only on another host
		if !ins.LaunchedAt.IsZero() && !arriving {
			ids = append(ids, string(ins.ID))
		}
	}
	return ids
}

// beatMS is how often clients are to renew their leases.
func (s *Server) beatMS() int64 {
	return cmp.Or(s.cfg.HeartbeatInterval, s.cfg.LeaseTTL/3).Milliseconds()
}

func (s *Server) otherLeader() (string, bool) {
	_, addr := s.node.Leader()
	return addr, addr != "" && addr != s.cfg.Advertise
}

// hostHeartbeat is Host.Heartbeat: it costs no log entry, unless a suspect host speaks and is up
// again, or one tells what it measured.
func (s *Server) hostHeartbeat(ctx context.Context,
	req *instances.HostHeartbeatRequest) (*instances.HostHeartbeatResponse, error) {
	s.renewals.open.Add(1)
	defer s.renewals.open.Add(-1)
	s.awaitLeader(ctx)
	if !s.isEstablished() {
		if addr, ok := s.otherLeader(); ok {
			return rpc.Call[instances.HostHeartbeatResponse](ctx, s.pool, addr, "Host.Heartbeat", req)
		}
		return nil, structs.Errorf(structs.KindUnavailable, "there is no leader to renew the lease with now")
	}
	// A deposed leader must not confirm a lease that the new one lets end.
	if _, err := s.readIndex(ctx); err != nil {
		return nil, s.noLeader(err)
	}
	resp := &instances.HostHeartbeatResponse{LeaseTTLMS: s.cfg.LeaseTTL.Milliseconds(), BeatMS: s.beatMS()}
	r := s.store.Snapshot()
	var suspects []*instances.Host
	var measured []instances.HostMeasured
	s.leases.mu.Lock()
	for _, b := range req.Beats {
		h := instances.GetHost(r, b.HostID)
		if h == nil || h.Status == instances.HostDown || h.Format < fsm.FormatPrevious ||
			!s.leases.renew(b.HostID, b.Epoch) || !s.leaseRecorded(h) {
			resp.Register = append(resp.Register, b.HostID)
			continue
		}
		if h.Status == instances.HostSuspect {
			suspects = append(suspects, h)
		}
		if b.Metrics != nil {
			measured = append(measured, instances.HostMeasured{HostID: h.ID, Epoch: b.Epoch, Metrics: b.Metrics})
		}
	}
	s.leases.mu.Unlock()
	// A busy leader answers without waiting for the log.
	awaited, _ := s.leases.recovered()
	if s.leases.stretched() > 1 || awaited >= renewalBacklog || s.renewals.open.Load() >= renewalBacklog {
		if len(req.Beats) == 1 && len(resp.Register) == 0 {
			s.stretchBeat(req.Beats[0], resp)
		}
		s.reports.add(suspects, measured)
		return resp, nil
	}
	if err := proposeMetrics(ctx, s, measured); err != nil { // the next ones come soon; the leases are renewed
		s.logger.Debug("the metrics of hosts are not kept", "error", err)
	}
	if err := proposeStatus(ctx, s, upAgain(suspects)); err != nil {
		return nil, err
	}
	return resp, nil
}

// hostLeave is Host.Leave: the client goes in good order, perhaps to be back in a moment with a
// newer program. Its host takes no more instances from now on, but keeps its lease: a build that
// was under way goes on when the client is back in time, and moves elsewhere when the lease ends.
func (s *Server) hostLeave(ctx context.Context,
	req *instances.HostLeaveRequest) (*instances.HostLeaveResponse, error) {
	_, index, err := commands.HostStatus.ProposeIndex(ctx, s, &instances.HostStatusRequest{
		Now: now(), Changes: []instances.HostStatusChange{
			{HostID: req.HostID, Epoch: req.Epoch, Status: instances.HostSuspect, Reason: "its client was stopped",
				Left: true}}})
	if err == nil {
		err = s.store.Wait(ctx, index)
	}
	return &instances.HostLeaveResponse{Stop: stopList(s.store.Snapshot(), req.HostID, req.Epoch)}, err
}

// requireHost refuses a caller that names no host. In the log, an OperationReportRequest without a
// host is the leader's own, and it may report for every host without a session. Only the leader's
// duties propose such requests, and they do so without RPC.
func requireHost(id structs.HostID) error {
	if id == "" {
		return structs.Errorf(structs.KindInvalid, "the request names no host (want the id that the host "+
			"registered with)")
	}
	return nil
}

// hostReport is Host.Report: the outcomes of steps that a host ran, reported in its session.
func (s *Server) hostReport(ctx context.Context, req *instances.OperationReportRequest) (*structs.Ack, error) {
	if err := requireHost(req.HostID); err != nil {
		return nil, err
	}
	r := *req
	r.Now = structs.TimeOf(s.clock.Stamp()) // the reclaim after a soft deletion, for example, counts from it
	_, err := commands.OperationReport.Propose(ctx, s, &r)
	return &structs.Ack{}, err
}

// hostSync is Host.Sync: power changes that a host reports.
func (s *Server) hostSync(ctx context.Context, req *instances.InstanceSyncRequest) (*structs.Ack, error) {
	r := *req
	r.Now = now()
	_, err := commands.InstanceSync.Propose(ctx, s, &r)
	return &structs.Ack{}, err
}

// hostWatch is Host.Watch: the host's open work now, then whatever changes, from this server's own
// state.
func (s *Server) hostWatch(ctx context.Context, stream rpc.Stream) error {
	var req instances.HostWatchRequest
	if err := stream.Recv(&req); err != nil {
		return err
	}
	// Begin no earlier than the registration, or this server might not know the epoch yet.
	if _, err := s.Read(ctx); err != nil {
		return err
	}
	sent, leftovers, first := uint64(0), uint64(0), true
	var stop *instances.StopList
	for r := range s.work.states(ctx, req.HostID) {
		if err := checkHostSession(r, networks.HostSession{HostID: req.HostID, Epoch: req.Epoch}); err != nil {
			return err
		}
		h := instances.GetHost(r, req.HostID)
		open := slices.Collect(instances.OperationsOnHost(r, h.ID))
		batch := &instances.WorkBatch{Index: r.Index(), Work: changedWork(r, open, sent),
			Reconcile: !first && h.Leftovers != leftovers}
		sent, leftovers = r.Index(), h.Leftovers
		if l := stopListWith(r, h.ID, h.Epoch, open); supersedes(l, stop, h) {
			stop, batch.Stop = l, l
		}
		if first || len(batch.Work) > 0 || batch.Reconcile || batch.Stop != nil {
			if err := stream.Send(batch); err != nil {
				return nil // the client went away
			}
		}
		first = false
	}
	return nil
}

// changedWork returns the work for those open operations of a host that changed after index since.
func changedWork(r state.Reader, open []*instances.Operation, since uint64) []instances.Work {
	changed := slices.DeleteFunc(slices.Clone(open), func(op *instances.Operation) bool {
		return op.ModifyIndex <= since || len(operation.Run(op)) == 0
	})
	work := slices.Grow([]instances.Work(nil), len(changed))
	for _, op := range changed {
		ins := instances.GetInstance(r, op.InstanceID)
		if ins == nil {
			continue
		}
		work = append(work, workOf(r, op, ins, op.HostID))
	}
	return work
}

func workOf(r state.Reader, op *instances.Operation, ins *instances.Instance, host structs.HostID) instances.Work {
	w := instances.Work{Operation: op, Instance: ins, Interfaces: instances.InterfacesOn(r, ins.ID, host)}
	w.SetHardware(r, host)
	w.Slot = jobs.ForHost(r, ins)
	w.FromBackup = op == nil && ins.FromBackup(r)
	if u := identities.GetUser(r, ins.UserID); u != nil {
		w.UserName = u.Name
	}
	if p := identities.GetProject(r, ins.ProjectID); p != nil {
		w.ProjectName = p.Name
	}
	image := ins.ImageID // also where no step asks for it: a host that lost the file fetches it again
	var attaching structs.VolumeID
	if op != nil {
		image, attaching = cmp.Or(operation.ImageOf(op, ins), image), op.Args.VolumeID
	}
	w.Volumes, w.Key = volumes.GuestDisks(r, ins.ID, attaching), volumes.InstanceKey(r, ins.ID)
	if image != "" {
		w.Image = images.GetImage(r, image)
	}
	if op == nil {
		return w
	}
	w.ImageKey = images.Key(r, cmp.Or(op.Args.NewImageID, operation.ImageOf(op, ins)))
	if boot := op.BootImages(ins); boot.Kernel != "" {
		w.Kernel, w.Ramdisk = images.GetImage(r, boot.Kernel), images.GetImage(r, boot.Ramdisk)
	}
	if op.MigrationID == "" {
		return w
	}
	w.Migration = instances.GetMigration(r, op.MigrationID)
	other := op.SourceID
	if op.HostID == op.SourceID {
		other = op.DestID
	}
	if h := instances.GetHost(r, other); h != nil {
		w.Peer = h.RPCAddr
	}
	return w
}

// hostReconcile is Host.Reconcile. It also writes the host's orphans to the state, if they have changed.
func (s *Server) hostReconcile(ctx context.Context,
	req *instances.HostReconcileRequest) (*instances.HostReconcileResponse, error) {
	if _, err := s.Read(ctx); err != nil {
		return nil, err
	}
	release, err := s.turns.take(ctx)
	if err != nil {
		return nil, err
	}
	defer release()
	r := state.Remembering(s.store.Snapshot()) // each guest's instance and claim are looked at many times
	if err := checkHostSession(r, networks.HostSession{HostID: req.HostID, Epoch: req.Epoch}); err != nil {
		return nil, err
	}
	for _, a := range req.Arrivals {
		if a.Index < state.IndexOffset(r) { // the state accounts for the migrations since its restore
			req.Guests = append(req.Guests, a.Guest)
		}
	}
	resp, report := compareGuests(r, req), orphanReport(r, req)
	if release(); report != nil {
		_, err = commands.OrphanReport.Propose(ctx, s, report)
	}
	return resp, err
}

// compareGuests says what should be on a host. A guest is to be destroyed only when the state says that its
// instance was deleted or moved, and the state is not older than the guest. A guest that the state
// does not know, or that has a higher generation than the state, is left alone.
func compareGuests(r state.Reader, req *instances.HostReconcileRequest) *instances.HostReconcileResponse {
	resp := &instances.HostReconcileResponse{}
	claimed := map[structs.InstanceID]bool{} // those that may yet come back to this host among them
	for c := range instances.ClaimsOnHost(r, req.HostID) {
		claimed[c.InstanceID] = true
		if ins := instances.GetInstance(r, c.InstanceID); ins != nil && ins.ImageSHA512 != "" {
			resp.Images = append(resp.Images, ins.ImageSHA512)
		}
	}
	guests := map[structs.InstanceID]instances.Guest{}
	for _, g := range req.Guests {
		guests[g.InstanceID] = g
	}
	compareKept(r, req.HostID, guests, resp)
	resp.Images = slices.Compact(slices.Sorted(slices.Values(resp.Images)))
	for ins := range instances.InstancesOnHost(r, req.HostID) {
		g, listed := guests[ins.ID]
		if ins.OperationID == "" && !ins.Deleted() && !(req.Brief && listed && g.Matches(ins)) {
			resp.Instances = append(resp.Instances, workOf(r, nil, ins, req.HostID))
		}
	}
	for _, g := range req.Guests {
		switch ins, orphan := instances.GetInstance(r, g.InstanceID), instances.AsOrphan(r, req.HostID, g); {
		case orphan != nil && orphan.Kept != nil: // see compareKept
		case orphan != nil && orphan.Remove:
			resp.Destroy = append(resp.Destroy, g)
		case ins == nil:
			resp.Unknown = append(resp.Unknown, g)
		case orphan != nil && !oldfault.On(oldfault.NewerGuestsLose):
			resp.Newer = append(resp.Newer, instances.NewerGuest{Guest: g, State: ins.Generation})
		case !ins.Deleted() && (ins.HostID == req.HostID || claimed[ins.ID]): // it belongs here
		default:
			resp.Destroy = append(resp.Destroy, g)
		}
	}
	// deleted while the host was down, and the guest is gone by itself
	for ins := range instances.InstancesOnHost(r, req.HostID) {
		_, listed := guests[ins.ID]
		o := instances.GetOrphan(r, ins.ID, req.HostID)
		if ins.Deleted() && ins.Cleanup && !listed && (o == nil || o.Kept == nil) {
			resp.Destroy = append(resp.Destroy, instances.Guest{InstanceID: ins.ID, Generation: ins.Generation})
		}
	}
	return resp
}

// compareKept adds to resp what a host is to do with its kept orphans. It may have their disks without listing them.
func compareKept(r state.Reader, host structs.HostID, guests map[structs.InstanceID]instances.Guest,
	resp *instances.HostReconcileResponse) {
	for o := range instances.KeptOrphansOnHost(r, host) {
		if o.Kept.ImageSHA512 != "" {
			resp.Images = append(resp.Images, o.Kept.ImageSHA512)
		}
		g, listed := guests[o.Guest.InstanceID]
		on := listed && (g.Busy || g.Power == instances.PowerRunning || g.Power == instances.PowerPaused)
		target := instances.Guest{InstanceID: o.Guest.InstanceID, Generation: max(g.Generation, o.Guest.Generation)}
		switch {
		case g.Generation > o.Kept.Generation: // AsOrphan makes it an ordinary orphan
		case o.Remove:
			target.Generation = o.Kept.Generation
			resp.Destroy = append(resp.Destroy, target)
		case on || !o.Kept.Off:
			resp.Keep = append(resp.Keep, target)
		}
	}
}

// orphanReport returns the report of a host's orphans, or nil if they have not changed.
func orphanReport(r state.Reader, req *instances.HostReconcileRequest) *instances.OrphanReportRequest {
	report := &instances.OrphanReportRequest{HostID: req.HostID, Epoch: req.Epoch, Now: now()}
	changed := instances.Unreported(r, req.HostID)
	var kept, successors []instances.Guest
	for _, g := range req.Guests {
		if o := instances.AsOrphan(r, req.HostID, g); o != nil {
			old := instances.GetOrphan(r, g.InstanceID, req.HostID)
			changed = changed || old == nil || !reflect.DeepEqual(old, o)
			if o.Kept != nil {
				kept = append(kept, g)
			} else {
				report.Guests = append(report.Guests, g)
			}
		} else if jobs.Unrecorded(r, g) {
			successors, changed = append(successors, g), true
		} else if replaces := instances.ReplacesOrphan(r, req.HostID, g); replaces ||
			instances.RestoredResize(r, g.InstanceID) != nil {
			successors, changed = append(successors, g), changed || replaces
		}
	}
	recorded := slices.Collect(instances.OrphansOnHost(r, req.HostID))
	for _, o := range recorded {
		listed := func(g instances.Guest) bool { return g.InstanceID == o.Guest.InstanceID }
		if o.MayStillArrive(r) && !slices.ContainsFunc(req.Guests, listed) {
			report.Guests = append(report.Guests, o.Guest)
		}
	}
	changed = changed || len(report.Guests) != len(recorded)
	if !changed {
		return nil
	}
	report.Guests = slices.Concat(report.Guests, kept, successors)
	return report
}

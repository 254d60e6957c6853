package cluster

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/cluster/fence"
	"github.com/kilonova-cloud/kilonova/nomadlike/duty"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/operation"
)

// withMargin returns the time after a heartbeat at which a host is down. The margin is for the
// driver to stop guests, and for clocks that run at different rates.
func withMargin(lease time.Duration) time.Duration { return lease + lease/3 }

// leaseRecorded reports whether the next leader would wait for a lease as long as this server's. If
// not, the host must register to record it.
func (s *Server) leaseRecorded(h *instances.Host) bool {
	return h.LongestLease >= s.cfg.LeaseTTL
}

// stopList returns the guests that a host must stop when its lease ends.
func stopList(r state.Reader, host structs.HostID, epoch uint64) *instances.StopList {
	return stopListWith(r, host, epoch, slices.Collect(instances.OperationsOnHost(r, host)))
}

// stopListWith is stopList for a caller that has read the host's open operations.
func stopListWith(r state.Reader, host structs.HostID, epoch uint64, open []*instances.Operation) *instances.StopList {
	var ids []structs.InstanceID
	for c := range instances.StopClaims(r, host) {
		ids = append(ids, c.InstanceID)
	}
	for _, op := range open {
		if operation.Tentative(op) {
			ids = append(ids, op.InstanceID)
		}
	}
	slices.Sort(ids)
	return &instances.StopList{Epoch: epoch, Index: r.Index(), Instances: slices.Compact(ids)}
}

// supersedes reports whether a stream that last sent the list sent must send l. A host that has
// registered in between has received another list, too.
func supersedes(l, sent *instances.StopList, h *instances.Host) bool {
	return sent == nil || h.ModifyIndex > sent.Index || !slices.Equal(l.Instances, sent.Instances)
}

// ConfirmStop has the host of an instance confirm that it would stop the guest at the end of its lease. It returns the
// ModifyIndex of the claim for which that holds.
func (s *Server) ConfirmStop(ctx context.Context, ins *instances.Instance) (uint64, error) {
	r, err := s.Read(ctx)
	if err != nil {
		return 0, err
	}
	h, claim := instances.GetHost(r, ins.HostID), instances.GetClaim(r, ins.ID, ins.HostID)
	if h == nil || claim == nil {
		return 0, nil
	}
	request := &instances.StopListRequest{HostID: h.ID, InstanceID: ins.ID, List: *stopList(r, h.ID, h.Epoch)}
	_, err = callHost[structs.Ack](ctx, s, h.ID, portWiringTimeout, "Client.StopList", request)
	return claim.ModifyIndex, err
}

// withdrawStops takes the guests off the stop lists whose change of policy has broken off. A change that is still
// going on fails then.
func (s *Server) withdrawStops(ctx context.Context) error {
	var errs []error
	r := s.store.Snapshot()
	for h := range instances.Hosts(r) {
		for c := range instances.StopClaims(r, h.ID) {
			if ins := instances.GetInstance(r, c.InstanceID); ins != nil && ins.HostID == h.ID && !ins.StopOnPartition {
				_, err := commands.PartitionSet.Propose(ctx, asLeader{s},
					&commands.PartitionRequest{ID: ins.ID, Withdraw: true})
				errs = append(errs, err)
			}
		}
	}
	return errors.Join(errs...)
}

// Fences returns the fence agents that this server has.
func (s *Server) Fences() fence.Devices { return s.cfg.Fences }

// lostHostRetry is the pause between two attempts to recover the instances of a host.
const lostHostRetry = time.Minute

// lostHosts is the duty that evacuates the instances which hosts have stopped at the end of their
// leases.
type lostHosts struct {
	s *Server
	// next has the hosts that are down, with the earliest time of the next attempt.
	next map[structs.HostID]time.Time
}

func (l *lostHosts) run(ctx context.Context) error {
	due := l.due(slices.Collect(instances.Hosts(l.s.store.Snapshot())), time.Now())
	errs := make([]error, len(due))
	var wg sync.WaitGroup
	for i, h := range due {
		wg.Go(func() { errs[i] = duty.Guard(ctx, func() error { return l.recoverHost(ctx, h) }) })
	}
	wg.Wait()
	return errors.Join(errs...)
}

// recoverHost evacuates a host. One with an automatic fence agent must be confirmed as off first.
func (l *lostHosts) recoverHost(ctx context.Context, h *instances.Host) error {
	if h.Session == instances.RestoredSession {
		return nil // its instances may have moved, and an evacuation would supersede their newer guests
	}
	if l.s.cfg.Fences[h.Name].Automatic && h.Fence == nil {
		_, err := l.s.readIndex(ctx) // a deposed leader would not know that the host is back
		if err == nil {
			h, err = l.s.cfg.Fences.Fence(ctx, asLeader{l.s}, h, instances.Fence{Reason: h.StatusReason})
		}
		if err != nil {
			return err
		}
		l.s.logger.Warn("host fenced", "host", h.Name, "method", h.Fence.Method)
	}
	return l.evacuate(ctx, h)
}

// due returns the hosts whose instances are to be recovered now. An evacuation loses local disks,
// so it waits while the hosts are likely to return: after an orderly shutdown, while most hosts are
// down, and for one lease after a host has returned or the leader has changed.
func (l *lostHosts) due(hosts []*instances.Host, at time.Time) (due []*instances.Host) {
	var lost []*instances.Host
	up, unfenced, unsettled := 0, 0, l.next == nil
	for _, h := range hosts {
		if _, was := l.next[h.ID]; h.Status == instances.HostUp {
			up, unsettled = up+1, unsettled || was
		} else if h.Status == instances.HostDown && !h.Left {
			lost = append(lost, h)
			if h.Fence == nil {
				unfenced++
			}
		}
	}
	next := map[structs.HostID]time.Time{}
	for _, h := range lost {
		next[h.ID] = l.next[h.ID]
		if unsettled {
			next[h.ID] = at.Add(l.s.cfg.LeaseTTL * l.s.leases.stretched())
		} else if up >= max(1, unfenced) && !at.Before(next[h.ID]) {
			next[h.ID], due = at.Add(lostHostRetry), append(due, h)
		}
	}
	l.next = next
	return due
}

// evacuate begins to evacuate the instances of a host that commands.NoRestart allows. Unless their partition policy
// is stop, the host must be fenced.
func (l *lostHosts) evacuate(ctx context.Context, h *instances.Host) error {
	if l.s.cfg.ManualEvacuation || !h.StopsGuests() && h.Fence == nil {
		return nil
	}
	var errs []error
	r := l.s.store.Snapshot()
	for ins := range instances.InstancesOnHost(r, h.ID) {
		off := ins.StopOnPartition || h.Fence != nil
		if !off || ins.OperationID != "" || commands.NoRestart(r, h, ins) != "" {
			continue
		}
		if !ins.StopOnPartition && jobs.SlotOf(r, ins.ID) == nil && volumes.UnreachableDisk(r, ins.ID) != "" {
			continue // its data is on this host, and it starts again when the host does
		}
		l.s.logger.Warn("evacuating an instance of a lost host", "instance_id", ins.ID, "host", h.Name)
		id := nomadlike.NewUUID()
		_, err := commands.OperationCreate.Propose(ctx, asLeader{l.s}, &instances.OperationCreateRequest{
			Admin: true, Now: now(), Operation: instances.Operation{ID: structs.OperationID(id), InstanceID: ins.ID,
				ProjectID: ins.ProjectID, UserID: ins.UserID, RequestID: "req-" + id, Kind: instances.OpEvacuate,
				Args: instances.OperationArgs{Automatic: true,
					DataGiB: operation.DataGiB(r, instances.OpEvacuate, ins, "")}}})
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

package commands

import (
	"cmp"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/providers"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/steps"
)

// HostRegister registers a host, or refreshes what its client says of it.
var HostRegister = fsm.RegisterOnce(11, "host-register", applyHostRegister)

func applyHostRegister(tx *state.Txn, r *instances.HostRegisterRequest) (*instances.Host, error) {
	h := r.Host.Copy()
	if same := instances.HostByName(tx, h.Name); same != nil && same.ID != h.ID {
		return nil, structs.Errorf(structs.KindConflict,
			"host name %q belongs to host %s; give this client another name, or its old data directory back", h.Name,
			same.ID)
	}
	old := instances.GetHost(tx, h.ID)
	if old == nil {
		h.Num, h.Epoch, h.CreatedAt = tx.NextNum("hosts"), instances.FirstHostEpoch(tx), r.Now
		h.SetZones(r.Host.Zone, "") // a host that is new is in no aggregate
		h.Labels, h.AggregateRatios = nil, nil
		instances.ExpectReport(tx, h.ID)
	} else {
		h.Num, h.Epoch, h.CreatedAt = old.Num, old.Epoch, old.CreatedAt
		h.Disabled, h.DisabledReason, h.ForcedDown, h.Leftovers = old.Disabled, old.DisabledReason, old.ForcedDown,
			old.Leftovers
		h.Metrics, h.Topology = old.Metrics, h.Topology.WithSlotsOf(old.Topology)
		if !h.DriverHealthy { // its driver may have reported nothing
			h.Topology = old.Topology
		}
		h.SetZones(r.Host.Zone, old.AggregateZone)
		h.Labels, h.AggregateRatios = old.Labels, old.AggregateRatios
		if old.Session != h.Session {
			if r.Host.Epoch != 0 && r.Host.Epoch != old.Epoch && old.Session != instances.RestoredSession {
				return nil, structs.Errorf(structs.KindConflict, "host %s has a newer session (epoch %d, not %d)",
					h.Name, old.Epoch, r.Host.Epoch)
			}
			h.Epoch++
			instances.SetFailedBuilds(tx, h.ID, 0)
		}
	}
	carryFencing(h, old)
	h.DriverDisabled = slices.Contains(h.Traits, instances.TraitDisabled) && settings.Reached(tx, fsm.FormatGuests)
	if settings.Reached(tx, fsm.FormatPlacement) {
		if err := providers.Register(tx, h, old); err != nil {
			return nil, err
		}
	}
	h.Status, h.StatusReason, h.StatusAt, h.UpdatedAt = instances.HostUp, "", r.Now, r.Now
	if old != nil && old.Status == instances.HostUp && old.Session == h.Session {
		h.StatusAt = old.StatusAt
	}
	instances.PutHost(tx, h)
	if r.Stores != nil {
		volumes.RegisterStores(tx, h.ForVolumes(), *r.Stores, r.Now)
	}
	if old != nil && (old.Status == instances.HostDown || old.Session == instances.RestoredSession) {
		resumeSwaps(tx, h.ID, r.Now)
		resumeStarts(tx, r.Now)
		detachDeletedPortsOn(tx, h.ID, r.Now)
		freeAddresses(tx)
	}
	return h, nil
}

// HostStatus changes what the cluster believes of hosts.
var HostStatus = fsm.RegisterOnce(12, "host-status",
	func(tx *state.Txn, r *instances.HostStatusRequest) (fsm.None, error) {
		for _, c := range r.Changes {
			old := instances.GetHost(tx, c.HostID)
			if old == nil || old.Epoch != c.Epoch || !leadsTo(old.Status, c.Status) &&
				!(c.Left && old.Status == instances.HostSuspect) {
				continue
			}
			h := old.Copy()
			h.Status, h.StatusReason, h.StatusAt, h.UpdatedAt = c.Status, c.Reason, r.Now, r.Now
			h.Left = h.Left || c.Left
			instances.PutHost(tx, h)
			if c.Status == instances.HostDown {
				loseHost(tx, h, r.Now)
			}
		}
		return fsm.None{}, nil
	})

// leadsTo reports whether a host goes from one status to another without registering: up to suspect
// and back, and from both to down. A change that was proposed before another one was applied must
// not bring a host back that is down.
func leadsTo(from, to instances.HostStatus) bool {
	return from != to && from != instances.HostDown
}

// tellLeftovers has the hosts of an operation that ended look for what it may have left on them:
// those whose last step failed there, and on which the instance is not. A host that is down looks
// when it is back.
func tellLeftovers(tx *state.Txn, ins *instances.Instance, op *instances.Operation) {
	for _, id := range []structs.HostID{op.SourceID, op.DestID, op.HostID} {
		if id == "" || id == ins.HostID && !ins.Deleted() {
			continue
		}
		failed := false
		for _, r := range op.History {
			if r.HostID == id {
				failed = r.Error != ""
			}
		}
		if failed {
			lookOver(tx, id)
		}
	}
}

// countBuild updates the failed builds of the host on which an attempt at a build has just ended. It does
// not count what says nothing about the host's ability: invalid requests, cancellations and lost leases.
func countBuild(tx *state.Txn, prior, op *instances.Operation, d steps.Decision, o instances.Outcome) {
	if op.Kind != instances.OpBuild || prior.HostID == "" || d != steps.Replaces && !op.Status.Final() ||
		!settings.Reached(tx, fsm.FormatJobs) {
		return
	}
	switch {
	case d == steps.Completes:
		instances.SetFailedBuilds(tx, prior.HostID, 0)
	case op.ErrorKind != structs.KindInvalid && op.Signal != instances.SignalAbort && !o.HostLost:
		instances.SetFailedBuilds(tx, prior.HostID, instances.GetHostUsage(tx, prior.HostID).FailedBuilds+1)
	}
}

// lookOver has a host's client reconcile soon.
func lookOver(tx *state.Txn, id structs.HostID) {
	if h := instances.GetHost(tx, id); h != nil && h.Status != instances.HostDown {
		h = h.Copy()
		h.Leftovers++
		instances.PutHost(tx, h)
	}
}

// loseHost tells every operation on the host that its host is lost.
func loseHost(tx *state.Txn, h *instances.Host, now structs.Time) {
	var all []instances.Outcome
	for op := range instances.OperationsOnHost(tx, h.ID) {
		all = append(all, lost(op, h))
	}
	for _, o := range all {
		if !abandonUnfenced(tx, h, o, now) {
			advance(tx, o, now)
		}
	}
}

// lost is the word to an operation that its host is.
func lost(op *instances.Operation, h *instances.Host) instances.Outcome {
	return instances.Outcome{OperationID: op.ID, Generation: op.Generation, HostLost: true,
		ErrorKind: structs.KindUnavailable,
		Error:     "host " + h.Name + " is down: " + cmp.Or(h.StatusReason, "its lease ended")}
}

// addressOf is the host's address without the port of its client.
func addressOf(h *instances.Host) string {
	if address, _, ok := strings.CutLast(h.RPCAddr, ":"); ok {
		return strings.Trim(address, "[]")
	}
	return h.RPCAddr
}

// checkSession refuses what an older session of a host's client says.
func checkSession(tx *state.Txn, id structs.HostID, epoch uint64) error {
	h := instances.GetHost(tx, id)
	if h == nil {
		return structs.Errorf(structs.KindNotFound, "host %s is not registered", id)
	}
	if h.Epoch != epoch {
		return structs.Errorf(structs.KindConflict, "host %s has a newer session (epoch %d, not %d)", h.Name, h.Epoch,
			epoch)
	}
	return nil
}

package commands

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/ec2s"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/operation"
)

// InstanceCreate makes instances with their build operations and evaluations.
var InstanceCreate = fsm.Register(13, "instance-create",
	func(tx *state.Txn, r *instances.InstanceCreateRequest) ([]structs.InstanceID, error) {
		return createInstances(tx, r, nil)
	})

// createInstances applies a request. ports has the interfaces of each instance, or is nil.
func createInstances(tx *state.Txn, r *instances.InstanceCreateRequest,
	ports [][]networks.DevicePort) ([]structs.InstanceID, error) {
	if len(r.Instances) == 0 || len(r.Operations) != len(r.Instances) || len(r.Evaluations) != len(r.Instances) {
		return nil, structs.Errorf(structs.KindInternal,
			"instance-create needs as many operations and evaluations as instances")
	}
	if made := alreadyMade(tx, r); len(made) > 0 {
		return made, nil
	}
	n, err := countToCreate(tx, r)
	if err != nil {
		return nil, err
	}
	if err := instances.GroupTakes(tx, &r.Instances[0], n); err != nil {
		return nil, err
	}
	ids := make([]structs.InstanceID, n)
	for i := range n {
		ins := &r.Instances[i]
		op, err := operation.Begin(r.Operations[i], "", 0, r.Now)
		if err != nil {
			return nil, err
		}
		ins.VM, ins.Task, ins.OperationID = instances.VMBuilding, instances.TaskScheduling, op.ID
		ins.CreatedAt, ins.UpdatedAt = r.Now, r.Now
		instances.PutInstance(tx, ins)
		instances.PutOperation(tx, &op)
		instances.PutEvaluation(tx, &r.Evaluations[i])
		instances.AddQuotaUsage(tx, ins.ProjectID, 1, int64(ins.Flavor.VCPUs), ins.Flavor.MemoryMiB)
		if i < len(r.Keys) {
			volumes.SetInstanceKey(tx, ins.ID, r.Keys[i])
		}
		if i < len(r.Disks) {
			markRefill(r.Disks[i], jobs.Refills(tx, ins.ProjectID, r.Slot))
			if err := addDisks(tx, ins, r.Disks[i], op.RequestID, r.Now); err != nil {
				return nil, err
			}
		}
		if op.Args.Restore != nil {
			if err := restoreToNew(tx, ins, &op, r.Disks[i]); err != nil {
				return nil, err
			}
		}
		ids[i] = ins.ID
	}
	var connected []*networks.Port
	for i := range min(n, len(ports)) {
		if connected, err = networks.ConnectDevice(tx, deviceOf(&r.Instances[i]), ports[i], r.Now); err != nil {
			return nil, err
		}
		if err := ec2s.GiveAtBoot(tx, connected, r.Now); err != nil {
			return nil, err
		}
	}
	if r.Slot != nil {
		return ids, jobs.Fill(tx, *r.Slot, &r.Instances[n-1], connected)
	}
	return ids, applyRegionFields(tx, r, n)
}

// markRefill sets Spec.Refill for the new volumes of an instance.
func markRefill(disks []volumes.DiskSpec, refill bool) {
	for _, d := range disks {
		if d.New != nil {
			d.New.Refill = refill
		}
	}
}

// InstanceConnectedCreate makes instances with their build operations, evaluations and ports.
var InstanceConnectedCreate = fsm.Register(145, "instance-connected-create",
	func(tx *state.Txn, r *instances.InstanceConnectedCreateRequest) ([]structs.InstanceID, error) {
		if len(r.Instances) == 0 || len(r.Ports) != len(r.Instances) {
			return nil, structs.Errorf(structs.KindInternal, "instance-connected-create needs ports for each instance")
		}
		if made := alreadyMade(tx, &r.InstanceCreateRequest); len(made) > 0 {
			return made, nil
		}
		n := networks.DevicesAllowed(tx, r.Instances[0].ProjectID, r.Ports)
		if n < max(1, r.MinCount) {
			return nil, networks.Errorf(networks.ReasonOverQuota, "Maximum number of ports exceeded")
		}
		if len(r.Operations) < n || len(r.Evaluations) < n {
			return nil, structs.Errorf(structs.KindInternal,
				"instance-connected-create needs an operation and an evaluation for each instance")
		}
		r.Instances, r.Operations, r.Evaluations = r.Instances[:n], r.Operations[:n], r.Evaluations[:n]
		return createInstances(tx, &r.InstanceCreateRequest, r.Ports)
	})

// WithPorts returns the request that gives each instance the ports. New ports get their ids from newID.
func WithPorts(req *instances.InstanceCreateRequest, ports []networks.DevicePort,
	newID func() string) *instances.InstanceConnectedCreateRequest {
	connected := &instances.InstanceConnectedCreateRequest{InstanceCreateRequest: *req}
	for range req.Instances {
		own := slices.Clone(ports)
		for i := range own {
			if own[i].New != nil {
				spec := *own[i].New
				spec.Port.ID = structs.PortID(newID())
				own[i].New = &spec
			}
		}
		connected.Ports = append(connected.Ports, own)
	}
	return connected
}

// alreadyMade returns the instances of a request that was applied before, when its proposer did not
// learn of it and proposes it again.
func alreadyMade(tx *state.Txn, r *instances.InstanceCreateRequest) []structs.InstanceID {
	var ids []structs.InstanceID
	for i := range r.Instances {
		if instances.GetInstance(tx, r.Instances[i].ID) != nil {
			ids = append(ids, r.Instances[i].ID)
		}
	}
	return ids
}

// countToCreate returns how many of the request's instances, at most all and at least MinCount, the
// project's quota has room for.
func countToCreate(tx *state.Txn, r *instances.InstanceCreateRequest) (int, error) {
	first, least := &r.Instances[0], int64(max(1, r.MinCount))
	if room := instances.QuotaAllows(tx, first, int64(len(r.Instances))); room >= least {
		return int(room), nil
	}
	limits, used := instances.QuotaRoom(tx, first.ProjectID, first.UserID)
	return 0, quotaError(limits, used, least, int64(first.Flavor.VCPUs), first.Flavor.MemoryMiB)
}

// CheckRoom returns an error like that of InstanceCreate if the quota does not allow that much more.
func CheckRoom(r state.Reader, p structs.ProjectID, u structs.UserID, more instances.QuotaUsage) error {
	limits, used := instances.QuotaRoom(r, p, u)
	return exceeds(limits, used, more)
}

// quotaError builds Nova's error for n more instances; nil when there is room.
func quotaError(l settings.QuotaLimits, u instances.QuotaUsage, n, cores, mem int64) error {
	return exceeds(l, u, instances.QuotaUsage{Instances: n, Cores: n * cores, MemoryMiB: n * mem})
}

func exceeds(l settings.QuotaLimits, u, more instances.QuotaUsage) error {
	var names, asked, used, allowed []string
	over := func(name string, limit, have, want int64) {
		if limit >= 0 && have+want > limit {
			names = append(names, name)
			asked, used, allowed = append(asked, fmt.Sprint(want)), append(used, fmt.Sprint(have)),
				append(allowed, fmt.Sprint(limit))
		}
	}
	over("cores", l.Cores, u.Cores, more.Cores)
	over("instances", l.Instances, u.Instances, more.Instances)
	over("ram", l.MemoryMiB, u.MemoryMiB, more.MemoryMiB)
	if len(names) == 0 {
		return nil
	}
	j := func(s []string) string { return strings.Join(s, ", ") }
	return structs.Errorf(structs.KindQuota, "Quota exceeded for %s: Requested %s, but already used %s of %s %s",
		j(names), j(asked), j(used), j(allowed), j(names))
}

// InstanceUpdate changes what a user may change of an instance without an operation.
var InstanceUpdate = fsm.RegisterOnce(20, "instance-update",
	func(tx *state.Txn, r *instances.InstanceUpdateRequest) (fsm.None, error) {
		old := instances.GetInstance(tx, r.ID)
		if old == nil || old.Deleted() {
			return fsm.None{}, instances.NotFound(r.ID)
		}
		ins := old.Copy()
		set(&ins.Name, r.Name)
		set(&ins.Hostname, r.Hostname)
		set(&ins.AccessIPv4, r.AccessIPv4)
		set(&ins.AccessIPv6, r.AccessIPv6)
		set(&ins.DiskConfig, r.DiskConfig)
		if r.SetDescription {
			ins.Description = r.NewDescription
		}
		ins.UpdatedAt = r.Now
		instances.PutInstance(tx, ins)
		return fsm.None{}, nil
	})

// InstanceSync records power changes that hosts report.
var InstanceSync = fsm.Register(19, "instance-sync",
	func(tx *state.Txn, r *instances.InstanceSyncRequest) (fsm.None, error) {
		if err := checkSession(tx, r.HostID, r.Epoch); err != nil {
			return fsm.None{}, err
		}
		for _, s := range r.Syncs {
			if s.Kept {
				ConfirmKept(tx, s.InstanceID, r.HostID, r.Now)
				continue
			}
			if s.CleanedUp {
				instances.DeleteOrphan(tx, s.InstanceID, r.HostID)
			}
			old := instances.GetInstance(tx, s.InstanceID)
			if old == nil {
				continue
			}
			if s.CleanedUp {
				evacuationComplete(tx, old, r.HostID, r.Now)
			}
			if old.HostID != r.HostID {
				continue
			}
			if s.CleanedUp {
				cleanedUp(tx, old)
				continue
			}
			if s.Generation > old.Generation || old.Occupied(tx) || old.Deleted() ||
				restartAfterLease(tx, old, s, r.Now) {
				continue
			}
			if ins := observed(tx, old, s, r.Now); ins != nil {
				instances.PutInstance(tx, ins)
				detachDeletedPort(tx, ins.ID, r.Now)
			}
		}
		if slices.ContainsFunc(r.Syncs, func(s instances.InstanceSync) bool { return s.CleanedUp }) {
			freeAddresses(tx)
		}
		return fsm.None{}, nil
	})

// cleanedUp notes that the instance's host has nothing more of it.
func cleanedUp(tx *state.Txn, old *instances.Instance) {
	if !old.Deleted() || !old.Cleanup {
		return
	}
	ins := old.Copy()
	ins.Cleanup = false
	if ins.AlsoOn != "" {
		ins.HostID, ins.Host, ins.AlsoOn, ins.Cleanup = ins.AlsoOn, "", "", true
		if h := instances.GetHost(tx, ins.HostID); h != nil {
			ins.Host = h.Name
		}
	}
	instances.PutInstance(tx, ins)
}

// evacuationComplete notes that the host which an instance was evacuated from is back and has
// removed what was left, as Nova's compute does at its start.
func evacuationComplete(tx *state.Txn, ins *instances.Instance, h structs.HostID, now structs.Time) {
	for old := range instances.MigrationsOfInstance(tx, ins.ID) {
		if old.Type != instances.MigrationEvacuation || old.Status != instances.MigrationDone || old.SourceID != h {
			continue
		}
		m := old.Copy()
		m.Status, m.UpdatedAt = instances.MigrationCompleted, now
		instances.PutMigration(tx, m)
		return
	}
}

// maxPowerReason limits the bytes of Instance.PowerReason.
const maxPowerReason = 256

// observed returns the instance as the hypervisor's report changes it, or nil if it does not. An
// instance that is active, paused, suspended or stopped takes the state of its guest. Nova powers a
// guest off again that was started on its host; Kilonova assumes that the operator meant to start it.
func observed(tx *state.Txn, old *instances.Instance, s instances.InstanceSync, now structs.Time) *instances.Instance {
	ins := old.Copy()
	if ins.Power = s.Power; s.Missing {
		ins.Power = instances.PowerNoState
	}
	vm := cmp.Or(vmOfPower[ins.Power], instances.VMStopped)
	if known := s.Missing || s.Power != instances.PowerNoState; known && followsGuest(tx, old.VM, vm) {
		ins.VM = vm
	}
	if ins.Power != old.Power && settings.Reached(tx, fsm.FormatGuests) {
		ins.PowerReason = strings.ToValidUTF8(s.Reason[:min(len(s.Reason), maxPowerReason)], "")
	}
	if ins.SetMachine(s.Machine); ins.VM == old.VM && ins.Power == old.Power && ins.Machine == old.Machine {
		return nil
	}
	ins.UpdatedAt = now
	return ins
}

// followsGuest reports whether an instance goes from one state to another because its guest has.
func followsGuest(tx *state.Txn, from, to instances.VMState) bool {
	if !settings.Reached(tx, fsm.FormatGuests) {
		return from == instances.VMActive && to != instances.VMSuspended ||
			to == instances.VMActive && (from == instances.VMStopped || from == instances.VMPaused)
	}
	return slices.Contains([]instances.VMState{instances.VMActive, instances.VMPaused, instances.VMSuspended,
		instances.VMStopped}, from)
}

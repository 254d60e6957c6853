package commands

import (
	"fmt"
	"slices"

	"github.com/kilonova-cloud/kilonova/internal/uuids"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/operation"
)

// InstancePortDelete deletes a port. If a guest has the port, an operation detaches it as soon as
// the state of the instance allows.
var InstancePortDelete = fsm.RegisterOnce(157, "instance-port-delete",
	func(tx *state.Txn, r *instances.InstancePortDeleteRequest) (fsm.None, error) {
		p := networks.GetPort(tx, r.ID)
		if p != nil && p.Binding.HostID != "" {
			holdAddresses(tx, instances.GetInstance(tx, structs.InstanceID(p.DeviceID)), p)
		}
		if p == nil || !canDetach(tx, structs.InstanceID(p.DeviceID)) {
			return fsm.None{}, networks.DeletePort(tx, &r.PortDeleteRequest)
		}
		if err := networks.MarkPortDeleted(tx, &r.PortDeleteRequest, r.UserID); err != nil {
			return fsm.None{}, err
		}
		detachDeletedPort(tx, structs.InstanceID(p.DeviceID), r.Now)
		return fsm.None{}, nil
	})

// canDetach reports whether an instance is on a host whose driver detaches interfaces.
func canDetach(r state.Reader, id structs.InstanceID) bool {
	ins := instances.GetInstance(r, id)
	if ins == nil || ins.Deleted() {
		return false
	}
	h := instances.GetHost(r, ins.HostID)
	return h != nil && operation.Of(instances.OpDetachInterface).Lacks(h.Methods) == ""
}

// detachDeletedPort begins to detach the first deleted port of an instance, if its state allows
// that. Every command that can bring an instance into such a state calls it.
func detachDeletedPort(tx *state.Txn, id structs.InstanceID, now structs.Time) {
	ports := networks.DevicePorts(tx, string(id))
	i := slices.IndexFunc(ports, func(p *networks.Port) bool { return p.Deleted })
	if i < 0 {
		return
	}
	// A paused guest cannot release a device, and the attempts would keep its user from unpausing it.
	ins, t := instances.GetInstance(tx, id), operation.Of(instances.OpDetachInterface)
	if ins == nil || ins.Occupied(tx) || ins.VM == instances.VMPaused || checkReady(tx, ins, t) != nil {
		return
	}
	derived := uuids.Derive(uuids.OID, fmt.Sprintf("%s/%d/%d", ports[i].ID, ins.ModifyIndex, now))
	op := instances.Operation{ID: structs.OperationID(derived), InstanceID: id, ProjectID: ins.ProjectID,
		UserID: ports[i].DeletedBy, RequestID: "req-" + derived, Kind: t.Kind,
		Args: instances.OperationArgs{PriorVM: ins.VM, PortID: ports[i].ID}}
	_, _ = begin(tx, ins, op, now) // the kind has a table
}

// detachDeletedPortsOn is detachDeletedPort for all instances of a host.
func detachDeletedPortsOn(tx *state.Txn, host structs.HostID, now structs.Time) {
	for _, p := range slices.Collect(networks.HostPorts(tx, host)) {
		if p.Deleted {
			detachDeletedPort(tx, structs.InstanceID(p.DeviceID), now)
		}
	}
}

func init() {
	networks.OnSubportRemove(func(tx *state.Txn, parent, subport *networks.Port) {
		if parent.Binding.HostID != "" {
			holdAddresses(tx, instances.GetInstance(tx, structs.InstanceID(parent.DeviceID)), subport)
		}
	})
}

// holdAddresses keeps the addresses of ports that an instance is about to lose, if its guest may go on
// using them. ins may be nil.
func holdAddresses(tx *state.Txn, ins *instances.Instance, ports ...*networks.Port) {
	if ins == nil || !settings.Reached(tx, fsm.FormatCertificates) || !instances.MayRunUnseen(tx, ins.ID, ins) {
		return
	}
	for _, p := range ports {
		networks.HoldAddresses(tx, p, ins.ID)
	}
}

// freeAddresses ends the holds that no guest needs any more. Every command that can prove a guest off
// calls it.
func freeAddresses(tx *state.Txn) {
	for _, id := range networks.AddressHolders(tx) {
		if !instances.MayRunUnseen(tx, id, instances.GetInstance(tx, id)) {
			networks.FreeAddresses(tx, id)
		}
	}
}

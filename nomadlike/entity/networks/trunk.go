package networks

import (
	"cmp"
	"iter"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Trunk connects further ports to the interface of a parent port. Their frames have VLAN tags between the
// guest and its host. Subports have the bindings of the parent.
type Trunk struct {
	structs.Meta
	Resource

	ID        structs.TrunkID `codec:"id"`
	PortID    structs.PortID  `codec:"port"`           // the parent; constant
	AdminDown bool            `codec:"down,omitempty"` // locks the subports and the deletion; frames still pass
	Subports  []Subport       `codec:"subs,omitempty"`
}

// Subport is a port of a trunk with its tag.
type Subport struct {
	PortID structs.PortID `codec:"p"`
	VLAN   int            `codec:"v"`
}

// Parent is what a subport has of its trunk and the parent port.
type Parent struct {
	PortID    structs.PortID `codec:"p"`
	VLAN      int            `codec:"v"`
	AdminDown bool           `codec:"down,omitempty"`
}

// OwnerSubport is the device owner of subports. Their device is the trunk.
const OwnerSubport = "trunk:subport"

// QuotaTrunk limits the trunks of a project.
const QuotaTrunk = "trunk"

// MaxVLAN is the highest VLAN tag.
const MaxVLAN = 4094

// maxSubports bounds the work of each command that changes the parent.
const maxSubports = 500

// Reasons of trunks.
const (
	ReasonTrunkNotFound    Reason = "TrunkNotFound"
	ReasonSubportNotFound  Reason = "SubPortNotFound"
	ReasonTrunkInUse       Reason = "TrunkInUse"
	ReasonTrunkDisabled    Reason = "TrunkDisabled"
	ReasonParentInUse      Reason = "ParentPortInUse"
	ReasonTrunkPortInUse   Reason = "TrunkPortInUse"
	ReasonDuplicateSubport Reason = "DuplicateSubPort"
	ReasonSubportMTU       Reason = "SubPortMtuGreaterThanTrunkPortMtu"
	ReasonPortIsParent     Reason = "PortInUseAsTrunkParent"
	ReasonPortIsSubport    Reason = "PortInUseAsSubPort"
)

// TrunkPutRequest creates or replaces all the trunks or none. One that exists must have its ModifyIndex, or the
// request fails with structs.IsChanged.
type TrunkPutRequest struct {
	Trunks []Trunk      `codec:"t"`
	Now    structs.Time `codec:"now"`
}

var trunkTable = state.NewTable("trunks", func(v *Trunk) []string { return []string{string(v.ID)} },
	state.NewIndex("project", func(v *Trunk, keys *state.Keys) { keys.Add(string(v.ProjectID)) }))

// GetTrunk returns a trunk, or nil.
func GetTrunk(r state.Reader, id structs.TrunkID) *Trunk { return trunkTable.Get(r, string(id)) }

// Trunks iterates over all trunks by id.
func Trunks(r state.Reader) iter.Seq[*Trunk] { return trunkTable.All(r) }

// ProjectTrunks iterates over the trunks of a project.
func ProjectTrunks(r state.Reader, p structs.ProjectID) iter.Seq[*Trunk] {
	return trunkTable.Scan(r, "project", string(p))
}

// TrunkNotFound returns the error for a trunk that does not exist.
func TrunkNotFound(id structs.TrunkID) error {
	return errorf(ReasonTrunkNotFound, "Trunk %s could not be found.", id)
}

// IsParent reports whether the port is the parent of a trunk.
func (p *Port) IsParent() bool { return p.TrunkID != "" && p.Parent == nil }

// subportsOf returns the subports of a parent, and nil for any other port.
func subportsOf(r state.Reader, p *Port) []*Port {
	if !p.IsParent() {
		return nil
	}
	return slices.DeleteFunc(DevicePorts(r, string(p.TrunkID)), func(o *Port) bool {
		return o.TrunkID != p.TrunkID || o.Parent == nil // users can write any text into DeviceID
	})
}

// guestAddresses returns the fixed IPs of a port and of its subports.
func (p *Port) guestAddresses(r state.Reader) []FixedIP {
	all := slices.Clip(p.FixedIPs)
	for _, sub := range subportsOf(r, p) {
		all = append(all, sub.FixedIPs...)
	}
	return all
}

// TrunkStatus returns DOWN, ERROR, BUILD, DEGRADED if a subport has failed, or ACTIVE.
func TrunkStatus(r state.Reader, v *Trunk) string {
	parent := GetPort(r, v.PortID)
	if parent == nil {
		return string(PortDown)
	}
	status := string(parent.Status)
	for _, p := range subportsOf(r, parent) {
		switch {
		case parent.Status != PortActive:
		case p.Status == PortError || p.Binding.Failed != "":
			return "DEGRADED"
		case p.Status != PortActive && !p.AdminDown:
			status = "BUILD"
		}
	}
	return status
}

// TrunkPut creates or replaces trunks.
var TrunkPut = fsm.RegisterOnce(638, "trunk-put", func(tx *state.Txn, r *TrunkPutRequest) ([]*Trunk, error) {
	var made []*Trunk
	for i := range r.Trunks {
		v := &r.Trunks[i]
		if err := putTrunk(tx, v, r.Now); err != nil {
			return nil, err
		}
		made = append(made, v)
	}
	return made, nil
})

var subportRemoved []func(tx *state.Txn, parent, subport *Port)

// OnSubportRemove registers a function that TrunkPut calls before a subport leaves its trunk. Call it from init.
func OnSubportRemove(f func(tx *state.Txn, parent, subport *Port)) {
	subportRemoved = append(subportRemoved, f)
}

func putTrunk(tx *state.Txn, v *Trunk, now structs.Time) error {
	old := GetTrunk(tx, v.ID)
	if err := cmp.Or(stamp(v, old, now), checkSubports(v)); err != nil {
		return err
	}
	switch {
	case old == nil:
		old = &Trunk{}
		if err := cmp.Or(takeQuota(tx, v.ProjectID, QuotaTrunk, 1), takeParent(tx, v, now)); err != nil {
			return err
		}
	case old.AdminDown && !slices.Equal(old.Subports, v.Subports):
		return TrunkDisabled(v.ID)
	}
	for _, s := range old.Subports {
		if !slices.Contains(v.Subports, s) {
			for _, f := range subportRemoved {
				f(tx, GetPort(tx, v.PortID), GetPort(tx, s.PortID))
			}
			leaveTrunk(tx, s.PortID, now)
		}
	}
	for _, s := range v.Subports {
		if !slices.Contains(old.Subports, s) {
			if err := takeSubport(tx, v, s, now); err != nil {
				return err
			}
		}
	}
	trunkTable.Put(tx, v)
	return nil
}

// TrunkDisabled returns the error for a change of a trunk with AdminDown.
func TrunkDisabled(id structs.TrunkID) error {
	return errorf(ReasonTrunkDisabled, "Trunk %s is currently disabled.", id)
}

// checkSubports refuses too many subports, and a tag or port that appears twice.
func checkSubports(v *Trunk) error {
	if len(v.Subports) > maxSubports {
		return errorf(ReasonInvalidInput, "Invalid input for operation: %d subports are too many (want at most %d)",
			len(v.Subports), maxSubports)
	}
	for i, s := range v.Subports {
		for _, o := range v.Subports[:i] {
			switch {
			case o.VLAN == s.VLAN:
				return errorf(ReasonDuplicateSubport, "segmentation_type vlan and segmentation_id %d already in use "+
					"on trunk %s.", s.VLAN, v.ID)
			case o.PortID == s.PortID:
				return trunkPortInUse(s.PortID)
			}
		}
	}
	return nil
}

func trunkPortInUse(id structs.PortID) error {
	return errorf(ReasonTrunkPortInUse, "Port %s is in use by another trunk.", id)
}

// freePort returns a copy of a port that can join a trunk.
func freePort(r state.Reader, id structs.PortID) (*Port, error) {
	switch p := GetPort(r, id); {
	case p == nil || p.Deleted:
		return nil, portNotFound(id)
	case p.TrunkID != "":
		return nil, trunkPortInUse(id)
	default:
		return p.Copy(), nil
	}
}

func takeParent(tx *state.Txn, v *Trunk, now structs.Time) error {
	p, err := freePort(tx, v.PortID)
	if err != nil {
		return err
	}
	if p.inUse() {
		return errorf(ReasonParentInUse, "Port %s is currently in use and is not eligible for use as a parent port.",
			p.ID)
	}
	p.TrunkID = v.ID
	p.changed(now)
	portTable.Put(tx, p)
	return nil
}

func takeSubport(tx *state.Txn, v *Trunk, s Subport, now structs.Time) error {
	p, err := freePort(tx, s.PortID)
	if err != nil {
		return err
	}
	parent := GetPort(tx, v.PortID)
	switch mtu, most := GetNetwork(tx, p.NetworkID).MTU, GetNetwork(tx, parent.NetworkID).MTU; {
	case p.inUse() || p.DeviceID != "":
		return errorf(ReasonPortInUse, "Unable to complete operation on port %s for network %s. Port already has an "+
			"attached device %s.", p.ID, p.NetworkID, p.DeviceID)
	case p.hasHeldAddress(tx):
		return errorf(ReasonPortInUse, "Port %s is still in use. %s", p.ID, whyHeld)
	case mtu > most:
		return errorf(ReasonSubportMTU, "MTU %d of subport %s cannot be greater than MTU %d of trunk %s.", mtu, p.ID,
			most, v.ID)
	}
	p.TrunkID, p.DeviceID, p.DeviceOwner = v.ID, string(v.ID), OwnerSubport
	p.Parent = &Parent{PortID: parent.ID, VLAN: s.VLAN}
	p.follow(tx, parent)
	p.changed(now)
	portTable.Put(tx, p)
	return nil
}

// leaveTrunk makes a parent or a subport an ordinary port.
func leaveTrunk(tx *state.Txn, id structs.PortID, now structs.Time) {
	p := GetPort(tx, id).Copy()
	if p.Parent != nil {
		p.DeviceID, p.DeviceOwner, p.Others = "", "", nil
		bind(tx, p, "")
	}
	p.TrunkID, p.Parent = "", nil
	p.changed(now)
	portTable.Put(tx, p)
}

// follow gives a subport, which is the caller's copy, the working bindings and the state of its parent.
func (p *Port) follow(r state.Reader, parent *Port) {
	p.Parent = &Parent{PortID: parent.ID, VLAN: p.Parent.VLAN, AdminDown: parent.AdminDown}
	var host structs.HostID
	if parent.Binding.Bound() {
		host = parent.Binding.HostID
	}
	if i := findBinding(p, host); i >= 0 {
		p.activate(i)
	} else if p.Binding.HostID != host {
		bind(r, p, host)
	}
	p.Others = slices.DeleteFunc(p.Others, func(b Binding) bool { return !parent.boundTo(b.HostID) })
	for _, b := range parent.Others {
		if b.Bound() && p.BindingTo(b.HostID) == nil {
			p.Others = append(p.Others, bindingTo(r, p, b.HostID))
		}
	}
}

// putBindings stores a port whose bindings or state may have changed, and lets its subports follow.
func putBindings(tx *state.Txn, p *Port) {
	portTable.Put(tx, p)
	for _, old := range subportsOf(tx, p) {
		sub := old.Copy()
		sub.follow(tx, p)
		if *sub.Parent != *old.Parent || !sameHost(sub.Binding, old.Binding) ||
			!slices.EqualFunc(sub.Others, old.Others, sameHost) {
			sub.changed(p.UpdatedAt)
			portTable.Put(tx, sub)
		}
	}
}

func sameHost(a, b Binding) bool { return a.HostID == b.HostID }

// inTrunk returns the error for a change that the trunk of a port forbids.
func (p *Port) inTrunk() error {
	if p.IsParent() {
		return errorf(ReasonPortIsParent, "Port %s is currently a parent port for trunk %s.", p.ID, p.TrunkID)
	}
	return errorf(ReasonPortIsSubport, "Port %s is currently a subport for trunk %s.", p.ID, p.TrunkID)
}

// TrunkDelete removes a trunk and frees its ports. ReasonTrunkInUse: the parent is bound to a host.
var TrunkDelete = fsm.RegisterOnce(639, "trunk-delete",
	func(tx *state.Txn, r *DeleteRequest[structs.TrunkID]) (fsm.None, error) {
		v := GetTrunk(tx, r.ID)
		switch {
		case v == nil:
			return fsm.None{}, TrunkNotFound(r.ID)
		case v.AdminDown:
			return fsm.None{}, TrunkDisabled(v.ID)
		case GetPort(tx, v.PortID).Binding.Bound():
			return fsm.None{}, errorf(ReasonTrunkInUse, "Trunk %s is currently in use: detach its port first.", v.ID)
		}
		if err := checkIndex(v.Meta, r.IfIndex); err != nil {
			return fsm.None{}, err
		}
		deleteTrunk(tx, v, r.Now)
		return fsm.None{}, nil
	})

func deleteTrunk(tx *state.Txn, v *Trunk, now structs.Time) {
	for _, s := range v.Subports {
		leaveTrunk(tx, s.PortID, now)
	}
	leaveTrunk(tx, v.PortID, now)
	trunkTable.Delete(tx, string(v.ID))
	addUsage(tx, v.ProjectID, QuotaTrunk, -1)
}

// dropFromTrunk takes a port that goes with its project out of its trunk. The trunk goes with its parent.
func dropFromTrunk(tx *state.Txn, p *Port) {
	old := GetTrunk(tx, p.TrunkID)
	switch {
	case old == nil:
	case old.PortID == p.ID:
		deleteTrunk(tx, old, p.UpdatedAt)
	default:
		v := *old
		v.Subports = slices.DeleteFunc(slices.Clone(v.Subports), func(s Subport) bool { return s.PortID == p.ID })
		v.changed(max(v.UpdatedAt, p.UpdatedAt))
		trunkTable.Put(tx, &v)
	}
}

// dropTrunks removes the trunks of a project that no instance uses.
func dropTrunks(tx *state.Txn, id structs.ProjectID) {
	for _, v := range slices.Collect(ProjectTrunks(tx, id)) {
		if !GetPort(tx, v.PortID).inUse() {
			deleteTrunk(tx, v, v.UpdatedAt)
		}
	}
}

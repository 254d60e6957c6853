package networks

import (
	"cmp"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// bindingTo returns a new binding of the port to a host. A host that cannot carry the network is a
// failed binding and no error, as in Neutron.
func bindingTo(r state.Reader, p *Port, host structs.HostID) Binding {
	b := Binding{HostID: host, Generation: p.newestBinding() + 1}
	if host == "" {
		return b
	}
	a := GetAgent(r, host)
	if a == nil {
		b.Failed = "the host has no network agent"
		return b
	}
	b.Host, b.Failed = a.Host, a.Refuses(GetNetwork(r, p.NetworkID))
	if p.Direct() && settings.Reached(r, fsm.FormatRemaining) { // the instance's claim has the virtual function
		b.Failed = DirectRefusal(r, p)
	} else if p.VNICType != "" {
		b.Failed = "the host has no devices for vnic_type " + p.VNICType + " (want normal)"
	}
	return b
}

// newestBinding returns the highest generation of the bindings of the port.
func (p *Port) newestBinding() uint64 {
	newest := p.Binding.Generation
	for _, b := range p.Others {
		newest = max(newest, b.Generation)
	}
	return newest
}

// bind connects a port, which is the caller's copy, to a host, or to none if host is "".
func bind(r state.Reader, p *Port, host structs.HostID) {
	borrowMAC(r, p, host)
	profile := p.Binding.Profile
	p.Binding = bindingTo(r, p, host)
	p.Binding.Profile = profile
	if p.Status == PortActive || p.Status == PortError {
		p.Status = PortDown
	}
}

// borrowMAC gives a port the MAC address of the bare metal machine that it is about to be bound to, and
// its own again when it leaves. If another port has the machine's, the driver refuses this one.
func borrowMAC(r state.Reader, p *Port, host structs.HostID) {
	if p.OwnMAC != "" && p.Binding.HostID != host {
		if p.MAC, p.OwnMAC = p.OwnMAC, ""; chooseMAC(r, p) != nil { // taken meanwhile
			p.MAC = ""
			_ = chooseMAC(r, p) // finds a free one
		}
	}
	if a := GetAgent(r, host); a != nil && a.MAC != "" &&
		portTable.First(r, "network", string(p.NetworkID), a.MAC) == nil {
		p.MAC, p.OwnMAC = a.MAC, cmp.Or(p.OwnMAC, p.MAC)
	}
}

// bindAsAsked connects a port to the host that a request names. It fails like a binding to a host
// without an agent if there is no host with the name.
func bindAsAsked(r state.Reader, p *Port, asked Binding) {
	bind(r, p, asked.HostID)
	p.Binding.Host, p.Binding.Profile = cmp.Or(p.Binding.Host, asked.Host), asked.Profile
	if asked.HostID == "" && asked.Host != "" {
		p.Binding.Failed = "the host is unknown"
	}
}

// activate exchanges the active binding with another one of the port.
func (p *Port) activate(i int) {
	p.Binding, p.Others[i] = p.Others[i], p.Binding
	p.Binding.Left, p.Others[i].Left = false, true
	p.Status = PortDown
	if p.Binding.Wired {
		p.Status = PortActive
	}
}

// PortReport is the state of a port on its host.
type PortReport struct {
	PortID     structs.PortID `codec:"p"`
	Generation uint64         `codec:"g"` // of the binding; reports about earlier bindings are ignored
	Status     PortStatus     `codec:"s"`
	// Arrived says that a migrated guest has begun to send on the host's inactive binding.
	Arrived bool `codec:"a,omitempty"`
	// Balancer is set for the port of a balancer, once the host has tried to start it.
	Balancer *BalancerReport `codec:"lb,omitempty"`
}

// PortReportRequest reports which ports a host has connected.
type PortReportRequest struct {
	HostID structs.HostID `codec:"h"`
	Ports  []PortReport   `codec:"p"`
	Now    structs.Time   `codec:"now"`
}

// activates reports whether the report makes an inactive binding the active one. The guest would
// otherwise be cut off until its old host has reported the end of the migration.
func (r PortReport) activates(b *Binding) bool {
	return r.Arrived && r.Generation == b.Generation && !b.Left
}

// Reported reports whether the state has a report already, or would ignore it.
func Reported(r state.Reader, host structs.HostID, report PortReport) bool {
	p := GetPort(r, report.PortID)
	if p == nil {
		return true
	}
	if report.hasBalancerNews(r, host, p) {
		return false
	}
	b := p.BindingTo(host)
	if b != nil && b != &p.Binding && report.activates(b) {
		return false
	}
	return b == nil || b.Generation != report.Generation || b.Wired == (report.Status == PortActive) &&
		(b != &p.Binding || p.Status == report.Status)
}

// ReportPorts applies the reports of a host.
func ReportPorts(tx *state.Txn, host structs.HostID, reports []PortReport, now structs.Time) {
	for _, report := range reports {
		old := GetPort(tx, report.PortID)
		if old == nil {
			continue
		}
		if report.hasBalancerNews(tx, host, old) {
			balancerStateTable.Put(tx, &BalancerState{ID: old.BalancerID, Generation: report.Generation,
				Report: *report.Balancer})
		}
		p := old.Copy()
		if i := findBinding(p, host); i >= 0 && p.Others[i].Generation == report.Generation {
			p.Others[i].Wired = report.Status == PortActive
			if report.activates(&p.Others[i]) {
				p.activate(i)
			}
		} else if b := &p.Binding; b.HostID == host && b.Generation == report.Generation && p.Status != report.Status {
			p.Status, b.Wired = report.Status, report.Status == PortActive
		} else {
			continue
		}
		p.changed(now)
		putBindings(tx, p)
	}
}

// PortReported applies the reports of a host.
var PortReported = fsm.Register(126, "port-report", func(tx *state.Txn, r *PortReportRequest) (fsm.None, error) {
	ReportPorts(tx, r.HostID, r.Ports, r.Now)
	return fsm.None{}, nil
})

// BindingCreateRequest adds an inactive binding to a second host. It is ReasonBindingExists if the
// port has one there, and ReasonBindingFailed if the host cannot connect the port.
type BindingCreateRequest struct {
	PortID  structs.PortID `codec:"p"`
	HostID  structs.HostID `codec:"h"`
	Profile []byte         `codec:"pr,omitempty"`
	Now     structs.Time   `codec:"now"`
}

// BindingActivateRequest makes the binding to a host the active one. The host that was active
// before keeps an inactive binding.
type BindingActivateRequest struct {
	PortID structs.PortID `codec:"p"`
	HostID structs.HostID `codec:"h"`
	Now    structs.Time   `codec:"now"`
}

// BindingDeleteRequest removes the binding to a host.
type BindingDeleteRequest BindingActivateRequest

// Reasons of bindings.
const (
	ReasonBindingExists   Reason = "PortBindingAlreadyExists"
	ReasonBindingActive   Reason = "PortBindingAlreadyActive"
	ReasonBindingNotFound Reason = "PortBindingNotFound"
	ReasonBindingFailed   Reason = "PortBindingError"
)

// BindingTo returns the binding of the port to a host, or nil.
func (p *Port) BindingTo(host structs.HostID) *Binding {
	if p.Binding.HostID == host {
		return &p.Binding
	}
	if i := findBinding(p, host); i >= 0 {
		return &p.Others[i]
	}
	return nil
}

func findBinding(p *Port, host structs.HostID) int {
	return slices.IndexFunc(p.Others, func(b Binding) bool { return b.HostID == host })
}

func bindingNotFound(p structs.PortID, host structs.HostID) error {
	return errorf(ReasonBindingNotFound, "Binding for port %s for host %s could not be found.", p, host)
}

// BindingCreate adds an inactive binding.
var BindingCreate = fsm.RegisterOnce(127, "port-binding-create",
	func(tx *state.Txn, r *BindingCreateRequest) (*Binding, error) {
		old := GetPort(tx, r.PortID)
		if old == nil {
			return nil, portNotFound(r.PortID)
		}
		if old.BalancerID != "" {
			return nil, old.inBalancer()
		}
		if old.Binding.HostID == r.HostID || findBinding(old, r.HostID) >= 0 {
			return nil, errorf(ReasonBindingExists, "Binding for port %s on host %s already exists.", r.PortID,
				r.HostID)
		}
		p := old.Copy()
		b := bindingTo(tx, p, r.HostID)
		if b.Failed != "" {
			return nil, errorf(ReasonBindingFailed, "Binding for port %s on host %s could not be created or "+
				"updated. Reason: %s.", p.ID, r.HostID, b.Failed)
		}
		b.Profile = r.Profile
		p.Others = append(p.Others, b)
		p.changed(r.Now)
		putBindings(tx, p)
		return &b, nil
	})

// BindingActivate moves a port to the host of an inactive binding.
var BindingActivate = fsm.RegisterOnce(128, "port-binding-activate",
	func(tx *state.Txn, r *BindingActivateRequest) (*Binding, error) {
		old := GetPort(tx, r.PortID)
		if old == nil {
			return nil, portNotFound(r.PortID)
		}
		if old.Binding.HostID == r.HostID {
			return nil, errorf(ReasonBindingActive, "Binding for port %s on host %s is already active.", r.PortID,
				r.HostID)
		}
		i := findBinding(old, r.HostID)
		if i < 0 {
			return nil, bindingNotFound(r.PortID, r.HostID)
		}
		p := old.Copy()
		p.activate(i)
		p.changed(r.Now)
		putBindings(tx, p)
		return &p.Binding, nil
	})

// BindingDelete removes an inactive binding, or disconnects the port from its host.
var BindingDelete = fsm.RegisterOnce(129, "port-binding-delete",
	func(tx *state.Txn, r *BindingDeleteRequest) (fsm.None, error) {
		old := GetPort(tx, r.PortID)
		if old == nil {
			return fsm.None{}, portNotFound(r.PortID)
		}
		p := old.Copy()
		if i := findBinding(old, r.HostID); i >= 0 {
			p.Others = slices.Delete(p.Others, i, i+1)
		} else if old.Binding.HostID == r.HostID {
			bind(tx, p, "")
		} else {
			return fsm.None{}, bindingNotFound(r.PortID, r.HostID)
		}
		p.changed(r.Now)
		putBindings(tx, p)
		return fsm.None{}, nil
	})

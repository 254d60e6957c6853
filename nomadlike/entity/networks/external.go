package networks

import (
	"cmp"
	"iter"
	"net/netip"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// ExternalState says what an external device is needed for.
type ExternalState string

// States of external devices.
const (
	ExternalReserved  ExternalState = "reserved"  // a server creates ports for it
	ExternalConnected ExternalState = "connected" // it is an instance
	ExternalReleased  ExternalState = "released"  // its ports must be deleted or disconnected
)

// ExternalDevice has the ports that an instance has in an external Network service. The record
// exists before the first port is created and until the last one is deleted, so that every port can
// be found after a crash.
type ExternalDevice struct {
	structs.Meta
	// ID is the device_id of the ports: the id of an instance, or that of an operation which
	// attaches a port or has detached one.
	ID        string            `codec:"id"`
	ProjectID structs.ProjectID `codec:"p"`
	State     ExternalState     `codec:"st"`
	ServerID  structs.ServerID  `codec:"srv,omitempty"` // server that creates the ports of a reserved device
	Ports     []ExternalPort    `codec:"ports,omitempty"`
	CreatedAt structs.Time      `codec:"created"`
}

// ExternalPort is a port as the external service described it last.
type ExternalPort struct {
	ID          structs.PortID    `codec:"id"`
	NetworkID   structs.NetworkID `codec:"net"`
	Network     string            `codec:"nn,omitempty"` // name of the network
	MTU         int               `codec:"mtu,omitempty"`
	MAC         string            `codec:"mac"`
	Status      PortStatus        `codec:"st"`
	FixedIPs    []FixedIP         `codec:"ips,omitempty"`
	Subnets     []Subnet          `codec:"sub,omitempty"` // of the fixed IPs
	FloatingIPs []ExternalAddress `codec:"fl,omitempty"`
	Groups      []ExternalGroup   `codec:"gr,omitempty"`
	VIF         VIF               `codec:"vif"`
	Tag         string            `codec:"tag,omitempty"` // names the interface in the metadata
	// OfInstance marks a port that goes with its instance or with the detachment of the interface.
	OfInstance bool `codec:"own,omitempty"`
}

// ExternalAddress is a floating IP and the fixed IP that it leads to.
type ExternalAddress struct {
	Floating netip.Addr `codec:"f"`
	Fixed    netip.Addr `codec:"x"`
}

// ExternalGroup is a security group of a port.
type ExternalGroup struct {
	ID   structs.SecurityGroupID `codec:"id"`
	Name string                  `codec:"n"`
}

// VIFVhostUser is the type of a port of a switch in user space.
const VIFVhostUser = "vhostuser"

// VIF says how the host connects a port: Neutron's binding:vif_type and the parts of
// binding:vif_details that the host needs.
type VIF struct {
	Type   string `codec:"t,omitempty"`
	Bridge string `codec:"b,omitempty"` // bridge_name
	Hybrid bool   `codec:"h,omitempty"` // ovs_hybrid_plug

	// Socket, Server and PlugOVS are set for the type vhostuser.
	Socket  string `codec:"s,omitempty"`   // vhostuser_socket
	Server  bool   `codec:"srv,omitempty"` // vhostuser_mode: the hypervisor listens
	PlugOVS bool   `codec:"ovs,omitempty"` // vhostuser_ovs_plug
}

var externalTable = state.NewTable("external-devices", func(v *ExternalDevice) []string { return []string{v.ID} },
	state.NewIndex("unsettled", func(v *ExternalDevice, keys *state.Keys) {
		if v.State != ExternalConnected {
			keys.Add()
		}
	}),
	state.NewIndex("port", func(v *ExternalDevice, keys *state.Keys) {
		for _, p := range v.Ports {
			keys.Add(string(p.ID))
		}
	}))

// GetExternalDevice returns a device, or nil.
func GetExternalDevice(r state.Reader, id string) *ExternalDevice { return externalTable.Get(r, id) }

// ExternalDevicesFrom iterates over the devices by id, from an id on.
func ExternalDevicesFrom(r state.Reader, id string) iter.Seq[*ExternalDevice] {
	return state.ScanFrom(externalTable, r, "id", id)
}

// UnsettledExternalDevices iterates over the devices that are reserved or released.
func UnsettledExternalDevices(r state.Reader) iter.Seq[*ExternalDevice] {
	return externalTable.Scan(r, "unsettled")
}

// ExternalPorts returns the ports of an instance in the order of its interfaces.
func ExternalPorts(r state.Reader, id structs.InstanceID) []ExternalPort {
	if d := externalTable.Get(r, string(id)); d != nil && d.State == ExternalConnected {
		return d.Ports
	}
	return nil
}

// externalGroups returns the security groups of ports, sorted by id.
func externalGroups(ports []ExternalPort) []ExternalGroup {
	var groups []ExternalGroup
	for _, p := range ports {
		groups = append(groups, p.Groups...)
	}
	slices.SortFunc(groups, func(a, b ExternalGroup) int { return cmp.Compare(a.ID, b.ID) })
	return slices.Compact(groups)
}

// ExternalReserveRequest announces that a server will create ports for devices.
type ExternalReserveRequest struct {
	IDs       []string          `codec:"ids"`
	ProjectID structs.ProjectID `codec:"p"`
	ServerID  structs.ServerID  `codec:"srv"`
	Now       structs.Time      `codec:"now"`
}

// ExternalReserve records devices before their ports exist. It skips existing ones.
var ExternalReserve = fsm.Register(150, "external-reserve",
	func(tx *state.Txn, r *ExternalReserveRequest) (fsm.None, error) {
		for _, id := range r.IDs {
			if externalTable.Get(tx, id) == nil {
				externalTable.Put(tx, &ExternalDevice{ID: id, ProjectID: r.ProjectID, State: ExternalReserved,
					ServerID: r.ServerID, CreatedAt: r.Now})
			}
		}
		return fsm.None{}, nil
	})

// ExternalReleaseRequest gives up reserved devices.
type ExternalReleaseRequest struct {
	IDs []string `codec:"ids"`
}

// ExternalRelease releases the devices that are still reserved.
var ExternalRelease = fsm.Register(151, "external-release",
	func(tx *state.Txn, r *ExternalReleaseRequest) (fsm.None, error) {
		ReleaseReserved(tx, r.IDs)
		return fsm.None{}, nil
	})

// ReleaseReserved releases the devices that are still reserved.
func ReleaseReserved(tx *state.Txn, ids []string) {
	for _, id := range ids {
		if d := externalTable.Get(tx, id); d != nil && d.State == ExternalReserved {
			releaseExternal(tx, d)
		}
	}
}

// ExternalUpdateRequest replaces what the state knows about ports.
type ExternalUpdateRequest struct {
	Devices []ExternalChange `codec:"d"`
}

// ExternalChange replaces the ports of a connected device. It has no effect if the device was
// changed since IfIndex, its ModifyIndex: the next refresh brings the newest ports.
type ExternalChange struct {
	ID      string         `codec:"id"`
	IfIndex uint64         `codec:"ix"`
	Ports   []ExternalPort `codec:"p,omitempty"`
}

// ExternalUpdate applies descriptions of ports that a server has read.
var ExternalUpdate = fsm.Register(152, "external-update",
	func(tx *state.Txn, r *ExternalUpdateRequest) (fsm.None, error) {
		for _, c := range r.Devices {
			old := externalTable.Get(tx, c.ID)
			if old == nil || old.State != ExternalConnected || old.ModifyIndex != c.IfIndex {
				continue
			}
			d := *old
			d.Ports = c.Ports
			externalTable.Put(tx, &d)
		}
		return fsm.None{}, nil
	})

// ExternalForgetRequest removes released devices whose ports are gone.
type ExternalForgetRequest struct {
	IDs []string `codec:"ids"`
}

// ExternalForget removes the records of released devices.
var ExternalForget = fsm.Register(153, "external-forget",
	func(tx *state.Txn, r *ExternalForgetRequest) (fsm.None, error) {
		for _, id := range r.IDs {
			if d := externalTable.Get(tx, id); d != nil && d.State == ExternalReleased {
				externalTable.Delete(tx, id)
			}
		}
		return fsm.None{}, nil
	})

// ConnectExternal turns a reserved device into the ports of an instance. It fails if the
// reservation has ended, because the ports may be gone.
func ConnectExternal(tx *state.Txn, id structs.InstanceID, ports []ExternalPort) error {
	d := externalTable.Get(tx, string(id))
	if d == nil || d.State != ExternalReserved {
		return errReservationEnded
	}
	if err := checkUnused(tx, ports, d.ID); err != nil {
		return err
	}
	connected := *d
	connected.State, connected.ServerID, connected.Ports = ExternalConnected, "", ports
	externalTable.Put(tx, &connected)
	return nil
}

var errReservationEnded = structs.Errorf(structs.KindTimeout,
	"it took too long to create the ports: try again with fewer instances")

// checkUnused refuses ports that another device has.
func checkUnused(r state.Reader, ports []ExternalPort, id string) error {
	for i := range ports {
		if OtherDeviceHas(r, ports[i].ID, id) {
			return errorf(ReasonPortInUse, "Port %s is still in use.", ports[i].ID)
		}
	}
	return nil
}

// OtherDeviceHas reports whether another device than the one with the id has a port.
func OtherDeviceHas(r state.Reader, port structs.PortID, id string) bool {
	for d := range externalTable.Scan(r, "port", string(port)) {
		if d.ID != id {
			return true
		}
	}
	return false
}

// AttachExternal moves a port from the reserved device of an operation to the instance.
func AttachExternal(tx *state.Txn, id structs.InstanceID, project structs.ProjectID, reserved string,
	port ExternalPort, now structs.Time) error {
	from := externalTable.Get(tx, reserved)
	if from == nil || from.State != ExternalReserved {
		return errReservationEnded
	}
	if err := checkUnused(tx, []ExternalPort{port}, ""); err != nil {
		return err
	}
	externalTable.Delete(tx, reserved)
	d := ExternalDevice{ID: string(id), ProjectID: project, State: ExternalConnected, CreatedAt: now}
	if old := externalTable.Get(tx, d.ID); old != nil {
		d = *old
	}
	d.Ports = append(slices.Clone(d.Ports), port)
	externalTable.Put(tx, &d)
	return nil
}

// DetachExternal moves a port from an instance to a released device. It does nothing if the
// instance does not have the port.
func DetachExternal(tx *state.Txn, id structs.InstanceID, port structs.PortID, released string, now structs.Time) {
	old := externalTable.Get(tx, string(id))
	if old == nil || old.State != ExternalConnected {
		return
	}
	i := slices.IndexFunc(old.Ports, func(p ExternalPort) bool { return p.ID == port })
	if i < 0 {
		return
	}
	d := *old
	d.Ports = slices.Delete(slices.Clone(old.Ports), i, i+1)
	externalTable.Put(tx, &d)
	externalTable.Put(tx, &ExternalDevice{ID: released, ProjectID: old.ProjectID, State: ExternalReleased,
		Ports: []ExternalPort{old.Ports[i]}, CreatedAt: now})
}

// releaseExternal leaves the ports of a device to the servers, which delete or disconnect them.
func releaseExternal(tx *state.Txn, d *ExternalDevice) {
	released := *d
	released.State = ExternalReleased
	externalTable.Put(tx, &released)
}

package instances

import (
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/hardware"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// HostRegisterResponse answers a registration that a client sent through Host.Register.
type HostRegisterResponse struct {
	Host       *Host     `codec:"h"`
	LeaseTTLMS int64     `codec:"ttl"`
	BeatMS     int64     `codec:"beat"` // how often to renew the lease
	Stop       *StopList `codec:"stop,omitempty"`
	// Launched has the instances that have run on a bare-metal host, and still have it.
	Launched []string `codec:"run,omitempty"`
}

// HostHeartbeatRequest renews leases. One agent may speak for many simulated hosts.
type HostHeartbeatRequest struct {
	Beats []HostBeat `codec:"b"`
}

// HostBeat renews one host's lease.
type HostBeat struct {
	HostID structs.HostID `codec:"h"`
	Epoch  uint64         `codec:"e"`
	// Metrics are in few beats: each costs an entry of the log.
	Metrics *HostMetrics `codec:"m,omitempty"`
}

// HostHeartbeatResponse says how long the leases last from the sending of the request, and which
// hosts got none and must register again.
type HostHeartbeatResponse struct {
	LeaseTTLMS int64            `codec:"ttl"`
	BeatMS     int64            `codec:"beat"`
	Register   []structs.HostID `codec:"r"`
}

// HostWatchRequest begins a stream of work for a host. The server sends everything open first, then
// what is new.
type HostWatchRequest struct {
	HostID structs.HostID `codec:"h"`
	Epoch  uint64         `codec:"e"`
}

// WorkBatch is work for a host, as of an index.
type WorkBatch struct {
	Index uint64 `codec:"i"`
	Work  []Work `codec:"w"`
	// Reconcile: something may be left on the host that does not belong there.
	Reconcile bool `codec:"r,omitempty"`
	// Stop is nil if the list has not changed since the previous batch.
	Stop *StopList `codec:"stop,omitempty"`
}

// Work is an operation whose present step the host is to do, with what it needs to know.
type Work struct {
	Operation *Operation `codec:"o"`
	Instance  *Instance  `codec:"i"`
	// that the operation needs, else the one that the instance was made from; nil when it is gone
	Image *images.Image `codec:"img"`
	// Kernel and Ramdisk are the operation's BootImages; nil if there is none, or it is gone.
	Kernel    *images.Image `codec:"kern,omitempty"`
	Ramdisk   *images.Image `codec:"rd,omitempty"`
	Migration *Migration    `codec:"mig,omitempty"`
	Peer      string        `codec:"peer,omitempty"` // RPC address of the operation's other host
	// Interfaces are the instance's, in their order, as far as they are bound to this host.
	Interfaces []Interface `codec:"if,omitempty"`
	// Volumes are those of the guest, by their devices.
	Volumes []volumes.GuestDisk `codec:"vol,omitempty"`
	// Hardware is that of the instance's claim on this host.
	Hardware Holdings `codec:"hw,omitempty"`
	// SharedCPUs has the host's shared processors by cell. It is nil if the guest may use all.
	SharedCPUs map[int]string `codec:"cpus,omitempty"`
	// Key is that of the instance's local disks and TPM, or nil. Never store or log it.
	Key []byte `codec:"key,omitempty"`
	// ImageKey is that of the encrypted image which the operation writes or boots, or nil. Never store or log it.
	ImageKey []byte `codec:"ik,omitempty"`
	// UserName and ProjectName are those of the instance's owner, or "" if the state lacks them.
	UserName    string `codec:"un,omitempty"`
	ProjectName string `codec:"pn,omitempty"`
	// Slot is nil unless the instance belongs to a job.
	Slot *GuestSlot `codec:"slot,omitempty"`
	// FromBackup says that the instance is older than the last restore of the state. Only a reconciliation has it.
	FromBackup bool `codec:"restored,omitempty"`
}

// Interface connects an instance to a network through a port.
type Interface struct {
	PortID     structs.PortID `codec:"p"`
	Generation uint64         `codec:"g"` // of the port's binding to the host
	MAC        string         `codec:"mac"`
	MTU        int            `codec:"mtu"`
	Tag        string         `codec:"t,omitempty"`
	// Failed says why the host cannot connect the port; "" if it can.
	Failed string `codec:"f,omitempty"`
	// VIF is set for a port of an external Network service. The host must ask a server to bind it
	// before a guest uses it.
	VIF *networks.VIF `codec:"v,omitempty"`
	// Direct says that the port is a virtual function of Work.Hardware, which tags frames with VLAN unless that
	// is 0.
	Direct bool `codec:"d,omitempty"`
	VLAN   int  `codec:"vlan,omitempty"`

	FixedIPs []networks.FixedIP `codec:"ips,omitempty"`
}

// External reports whether the port belongs to an external Network service.
func (i Interface) External() bool { return i.VIF != nil }

// BindPortsRequest asks a server to bind the ports of an instance to a host in the external Network
// service. The answer has the interfaces of the instance.
type BindPortsRequest struct {
	networks.HostSession
	InstanceID structs.InstanceID `codec:"i"`
	// Prepare keeps the present bindings beside the new ones: the instance is going to migrate to
	// the host.
	Prepare bool `codec:"p,omitempty"`
	// Await makes the server wait until the external service reports that the ports are connected.
	Await bool `codec:"w,omitempty"`
}

// BindPortsResponse has the interfaces of an instance in their order.
type BindPortsResponse struct {
	Interfaces []Interface `codec:"if,omitempty"`
}

// InterfacesOn returns the interfaces of an instance on a host.
func InterfacesOn(r state.Reader, id structs.InstanceID, host structs.HostID) []Interface {
	var all []Interface
	for _, p := range networks.DevicePorts(r, string(id)) {
		b := p.BindingTo(host)
		if b == nil {
			continue
		}
		i := Interface{PortID: p.ID, Generation: b.Generation, MAC: p.MAC, Tag: p.Tag, Failed: b.Failed,
			FixedIPs: p.FixedIPs}
		if n := networks.GetNetwork(r, p.NetworkID); n != nil {
			i.MTU = n.MTU
			if i.Direct = p.Direct(); i.Direct {
				i.VLAN = int(n.SegmentationID)
			}
		}
		all = append(all, i)
	}
	return append(all, ExternalInterfaces(networks.ExternalPorts(r, id))...)
}

// ExternalInterfaces returns the interfaces for ports of an external Network service.
func ExternalInterfaces(ports []networks.ExternalPort) []Interface {
	var all []Interface
	for i := range ports {
		p := &ports[i]
		all = append(all, Interface{PortID: p.ID, MAC: p.MAC, MTU: p.MTU, Tag: p.Tag, VIF: &p.VIF,
			FixedIPs: p.FixedIPs})
	}
	return all
}

// Guest is what a host's hypervisor has.
type Guest struct {
	InstanceID structs.InstanceID `codec:"i"`
	Generation uint64             `codec:"g"`
	Power      PowerState         `codec:"p"`
	VCPUs      int64              `codec:"c,omitempty"` // 0 if unknown, as MemoryMiB
	MemoryMiB  int64              `codec:"m,omitempty"`
	// Busy says that the host is executing a step on the guest, which may yet start it.
	Busy bool `codec:"b,omitempty"`
	// Hardware is what the guest has of its host, which may be nothing. It is nil if the host does not
	// know that.
	Hardware *hardware.Assignment `codec:"hw,omitempty"`
	// Origin is set for an orphan, and at times for the guest of a job, if its host has a record of it.
	Origin *GuestOrigin `codec:"o,omitempty"`
}

// HostReconcileRequest asks what should be on a host, given what is.
type HostReconcileRequest struct {
	HostID structs.HostID `codec:"h"`
	Epoch  uint64         `codec:"e"`
	Guests []Guest        `codec:"g"`
	// Brief leaves the instances out of the answer whose guests are as the state says: see Guest.Matches.
	Brief bool `codec:"b,omitempty"`
	// Arrivals has the guests that live migrations may yet bring. The hypervisor does not list them.
	Arrivals []Arrival `codec:"arr,omitempty"`
}

// Matches reports whether the guest of an idle instance needs neither work nor a report of its power.
func (g Guest) Matches(ins *Instance) bool {
	return !g.Busy && g.Power != PowerNoState && g.Power == ins.Power && (ins.VM != VMActive || g.Power == PowerRunning)
}

// HostReconcileResponse says what should be on the host. A guest in none of the lists is being
// worked on.
type HostReconcileResponse struct {
	Instances []Work  `codec:"i"` // idle instances that belong here (Operation is nil)
	Destroy   []Guest `codec:"d"` // guests that the cluster knows to be deleted or moved: destroy them
	Unknown   []Guest `codec:"u"` // guests that the cluster knows nothing of: leave them and say so
	// Newer are guests of instances that have, or had when they were found, a lower generation than the
	// guest has. The state is older than the guest, as after the restore of an old backup, so the
	// guest may be the only copy of the instance: leave it and say so.
	Newer []NewerGuest `codec:"n,omitempty"`
	// Keep are kept orphans that the host is to stop and disconnect. It confirms that with InstanceSync.Kept.
	Keep []Guest `codec:"k,omitempty"`
	// Images are the hashes of the images that any instance of this host was made from: their disks
	// may lie on top of the cached files.
	Images []string `codec:"img"`
}

// NewerGuest is a guest whose generation is higher than that of its instance in the state.
type NewerGuest struct {
	Guest Guest  `codec:"g"`
	State uint64 `codec:"s"` // the instance's generation in the state
}

// HostLeaveRequest says that a client goes in good order.
type HostLeaveRequest struct {
	HostID structs.HostID `codec:"h"`
	Epoch  uint64         `codec:"e"`
}

// HostLeaveResponse has the guests that the driver must stop if the client is not back in time.
type HostLeaveResponse struct {
	Stop *StopList `codec:"stop,omitempty"`
}

// ConsoleOutputRequest asks a host's client for a guest's console.
type ConsoleOutputRequest struct {
	HostID     structs.HostID     `codec:"h"`
	InstanceID structs.InstanceID `codec:"i"`
	Lines      int                `codec:"n"`
}

// ConsoleOutputResponse is the end of a serial console.
type ConsoleOutputResponse struct {
	Output []byte `codec:"o"`
}

// GuestRequest asks what the guest of an instance on the host may learn about itself. KindNotFound:
// the instance is deleted or on another host.
type GuestRequest struct {
	networks.HostSession
	InstanceID structs.InstanceID `codec:"i"`
	// Hosts set KnowsOptions for servers of 0.2.0, which would otherwise hide the guests that MetadataOptions restrict.
	KnowsOptions bool `codec:"o,omitempty"`
}

// GuestResultRequest stores the exit code that the guest of a batch job reports.
type GuestResultRequest struct {
	networks.HostSession
	InstanceID structs.InstanceID `codec:"i"`
	Code       uint8              `codec:"c"`
}

// GuestPasswordRequest stores the encrypted password that a guest reports. KindConflict: it has
// one.
type GuestPasswordRequest struct {
	networks.HostSession
	InstanceID structs.InstanceID `codec:"i"`
	Password   string             `codec:"p"`
}

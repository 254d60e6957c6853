package ec2s

import (
	"net/netip"
	"slices"
	"strconv"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// PublicAddress says that an instance has a floating IP of its own while it runs. That needs a gateway on its
// router, and an interface without an elastic IP.
type PublicAddress struct {
	structs.Meta
	PortID structs.PortID `codec:"id"`
	// InstanceID is the instance that had the port at its launch.
	InstanceID   structs.InstanceID   `codec:"i"`
	FloatingIPID structs.FloatingIPID `codec:"f,omitempty"` // the latest one, which may be gone
	// Lasting marks an address of GiveAtBoot. It needs no VPC, and stays while the instance is off.
	Lasting bool `codec:"l,omitempty"`
}

// PublicAddressRequest gives the instance of a port a public address. With Again it does so only if the instance had
// one before it got an elastic IP, and never fails.
type PublicAddressRequest struct {
	PortID structs.PortID `codec:"id"`
	Again  bool           `codec:"again,omitempty"`
	Now    structs.Time   `codec:"now"`
}

var addressTable = state.NewTable("ec2_public_addresses",
	func(a *PublicAddress) []string { return []string{string(a.PortID)} },
	state.NewIndex("instance", func(a *PublicAddress, keys *state.Keys) { keys.Add(string(a.InstanceID)) }),
	state.NewIndex("floating_ip", func(a *PublicAddress, keys *state.Keys) {
		if a.FloatingIPID != "" {
			keys.Add(string(a.FloatingIPID))
		}
	}))

func init() {
	state.AfterDelete("ports", func(tx *state.Txn, id []string) {
		if a := addressTable.Delete(tx, id...); a != nil {
			a.release(tx)
		}
	})
	instances.OnStateChange(func(tx *state.Txn, ins *instances.Instance) {
		a := addressTable.First(tx, "instance", string(ins.ID))
		switch {
		case a == nil:
		case ins.VM == instances.VMActive:
			a.tryToGive(tx, ins.UpdatedAt)
		case ins.VM == instances.VMDeleted:
			addressTable.Delete(tx, string(a.PortID)).release(tx)
		case off(ins) && !a.Lasting:
			a.release(tx)
		}
	})
}

func off(ins *instances.Instance) bool {
	return !ins.Counts() || slices.Contains([]instances.VMState{instances.VMStopped, instances.VMShelved,
		instances.VMShelvedOffloaded}, ins.VM)
}

// InstanceOf returns the instance that has a port, or nil.
func InstanceOf(r state.Reader, p *networks.Port) *instances.Instance {
	if ins := instances.GetInstance(r, structs.InstanceID(p.DeviceID)); ins != nil && ins.ProjectID == p.ProjectID &&
		!ins.Deleted() {
		return ins
	}
	return nil
}

// PrimaryAddress returns the first IPv4 address of a port, if it has one.
func PrimaryAddress(p *networks.Port) netip.Addr {
	for _, ip := range p.FixedIPs {
		if ip.Address.Is4() {
			return ip.Address
		}
	}
	return netip.Addr{}
}

// Automatic reports whether a floating IP belongs to an instance. One that the Network API has led to another port,
// or given port forwardings, is an elastic IP.
func Automatic(r state.Reader, f *networks.FloatingIP) bool {
	a := addressTable.First(r, "floating_ip", string(f.ID))
	return a != nil && a.owns(f)
}

func (a *PublicAddress) owns(f *networks.FloatingIP) bool {
	return f != nil && !f.Forwards() && (f.PortID == "" || f.PortID == a.PortID)
}

func (a *PublicAddress) release(tx *state.Txn) {
	if f := networks.GetFloatingIP(tx, a.FloatingIPID); a.owns(f) {
		networks.DeleteFloatingIP(tx, f)
	}
}

// externalNetwork returns the network that the address comes from, or "".
func (a *PublicAddress) externalNetwork(r state.Reader, p *networks.Port) structs.NetworkID {
	if a.Lasting {
		return networks.ExternalNetworkOf(r, p)
	}
	vpc, _ := PortVPC(r, p)
	if router := networks.GetRouter(r, vpc); router != nil {
		return router.ExternalID
	}
	return ""
}

// give makes the floating IP, if the instance can have one and has none. Port forwardings count as one.
func (a *PublicAddress) give(tx *state.Txn, now structs.Time) error {
	p := networks.GetPort(tx, a.PortID)
	external := a.externalNetwork(tx, p)
	if external == "" || p.DeviceID != string(a.InstanceID) {
		return nil
	}
	for f := range networks.PortFloatingIPs(tx, p.ID) {
		if f.FixedIP == PrimaryAddress(p) {
			return nil
		}
	}
	for f := range networks.PortForwardings(tx, p.ID) {
		if f.FixedIP == PrimaryAddress(p) {
			return nil
		}
	}
	a.release(tx) // if the Network API has disassociated it
	f := networks.FloatingIP{NetworkID: external, PortID: p.ID, FixedIP: PrimaryAddress(p),
		ID: structs.FloatingIPID(DerivedUUID(string(p.ID), string(a.FloatingIPID), strconv.FormatInt(int64(now), 10)))}
	f.ProjectID, f.Description = p.ProjectID, "Automatic public address, released when its instance stops"
	if a.Lasting {
		f.Description = "Automatic floating IP, released when its instance is deleted"
	}
	if _, err := networks.CreateFloatingIP(tx, &networks.FloatingIPSpec{FloatingIP: f}, now); err != nil {
		return err
	}
	addressTable.Put(tx, &PublicAddress{PortID: a.PortID, InstanceID: a.InstanceID, FloatingIPID: f.ID,
		Lasting: a.Lasting})
	return nil
}

// tryToGive leaves the instance without an address if the quota or the external network has none left.
func (a *PublicAddress) tryToGive(tx *state.Txn, now structs.Time) {
	if mark := tx.Mark(); a.give(tx, now) != nil {
		tx.Rollback(mark)
	}
}

// giveAgain gives the running instance of a port the address that it should have.
func giveAgain(tx *state.Txn, port structs.PortID, now structs.Time) {
	if a := addressTable.Get(tx, string(port)); a != nil {
		if ins := instances.GetInstance(tx, a.InstanceID); ins != nil && !off(ins) {
			a.tryToGive(tx, now)
		}
	}
}

// giveAddressesIn is giveAgain for all ports of a VPC.
func giveAddressesIn(tx *state.Txn, vpc structs.RouterID, now structs.Time) {
	for _, s := range Subnets(tx, vpc) {
		for _, p := range slices.Collect(networks.SubnetPorts(tx, s.ID)) {
			giveAgain(tx, p.ID, now)
		}
	}
}

// PublicAddressGive gives an instance a public address.
var PublicAddressGive = fsm.RegisterOnce(522, "ec2-public-address",
	func(tx *state.Txn, r *PublicAddressRequest) (fsm.None, error) {
		if r.Again {
			giveAgain(tx, r.PortID, r.Now)
			return fsm.None{}, nil
		}
		p := networks.GetPort(tx, r.PortID)
		if p == nil || InstanceOf(tx, p) == nil {
			return fsm.None{}, notFound("InvalidNetworkInterfaceID.NotFound", "eni", string(r.PortID))
		}
		if has := addressTable.First(tx, "instance", p.DeviceID); has != nil && has.Lasting {
			return fsm.None{}, nil
		}
		a := &PublicAddress{PortID: p.ID, InstanceID: structs.InstanceID(p.DeviceID)}
		addressTable.Put(tx, a)
		err := a.give(tx, r.Now)
		if structs.IsKind(err, structs.KindQuota) || structs.IsKind(err, structs.KindConflict) {
			err = Refuse(structs.KindQuota, "AddressLimitExceeded", "The instance cannot get a public address: %s", err)
		}
		return fsm.None{}, err
	})

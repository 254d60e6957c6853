package networks

import (
	"net/netip"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// addressHold keeps an address from other guests while that of an instance may still use it. The port
// with the address may be gone. A held address is in no free range.
type addressHold struct {
	structs.Meta
	IP         FixedIP            `codec:"ip"`
	InstanceID structs.InstanceID `codec:"i"`
}

var holdTable = state.NewTable("network_address_holds",
	func(v *addressHold) []string { return []string{string(v.IP.SubnetID), addressKey(v.IP.Address)} },
	state.NewIndex("instance", func(v *addressHold, keys *state.Keys) { keys.Add(string(v.InstanceID)) }))

// AddressHolder returns the instance for which an address is held, or "".
func AddressHolder(r state.Reader, s structs.SubnetID, a netip.Addr) structs.InstanceID {
	if h := holdTable.Get(r, string(s), addressKey(a)); h != nil {
		return h.InstanceID
	}
	return ""
}

// AddressHolders returns the instances for which addresses are held.
func AddressHolders(r state.Reader) (ids []structs.InstanceID) {
	for h := range holdTable.Scan(r, "instance") {
		ids = append(ids, h.InstanceID)
	}
	return slices.Compact(ids)
}

// HoldAddresses keeps the addresses of a port and its subports for an instance until FreeAddresses.
func HoldAddresses(tx *state.Txn, p *Port, id structs.InstanceID) {
	for _, ip := range p.guestAddresses(tx) {
		holdTable.Put(tx, &addressHold{IP: ip, InstanceID: id})
	}
}

// FreeAddresses ends the holds of an instance.
func FreeAddresses(tx *state.Txn, id structs.InstanceID) {
	for _, h := range slices.Collect(holdTable.Scan(tx, "instance", string(id))) {
		holdTable.Delete(tx, string(h.IP.SubnetID), addressKey(h.IP.Address))
		if AddressOwner(tx, h.IP.SubnetID, h.IP.Address) == nil {
			release(tx, GetSubnet(tx, h.IP.SubnetID), h.IP.Address)
		}
	}
}

func subnetHolds(r state.Reader, s structs.SubnetID) []*addressHold {
	return slices.Collect(holdTable.Scan(r, "id", string(s)))
}

// hasHeldAddress reports whether an address of the port or its subports is held.
func (p *Port) hasHeldAddress(r state.Reader) bool {
	return slices.ContainsFunc(p.guestAddresses(r), func(ip FixedIP) bool {
		return AddressHolder(r, ip.SubnetID, ip.Address) != ""
	})
}

// whyHeld explains a hold to users.
const whyHeld = "A guest on a host that is down may still use it, until that host is back or fenced."

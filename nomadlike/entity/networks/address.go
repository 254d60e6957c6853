package networks

import (
	"crypto/sha1"
	"encoding/binary"
	"iter"
	"net"
	"net/netip"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// AddressRange is a range of addresses of one IP version. Both ends belong to it.
type AddressRange struct {
	First netip.Addr `codec:"a"`
	Last  netip.Addr `codec:"z"`
}

// Contains reports whether the address is in the range.
func (r AddressRange) Contains(a netip.Addr) bool {
	return a.BitLen() == r.First.BitLen() && r.First.Compare(a) <= 0 && a.Compare(r.Last) <= 0
}

// HostAddresses returns the addresses of a subnet that hosts can have.
func HostAddresses(cidr netip.Prefix) AddressRange {
	all := AddressRange{First: cidr.Addr(), Last: LastAddress(cidr)}
	switch {
	case cidr.Addr().Is4() && cidr.Bits() < 31:
		all.First, all.Last = all.First.Next(), all.Last.Prev()
	case cidr.Addr().Is6() && cidr.Bits() < 127:
		all.First = all.First.Next()
	}
	return all
}

// LastAddress returns the highest address of a prefix.
func LastAddress(cidr netip.Prefix) netip.Addr {
	b := cidr.Addr().AsSlice()
	for i := cidr.Bits(); i < len(b)*8; i++ {
		b[i/8] |= 0x80 >> (i % 8)
	}
	a, _ := netip.AddrFromSlice(b)
	return a
}

// freeRange is a range of free addresses in the pools of a subnet. The ranges of a subnet neither
// overlap nor touch. They make the choice of an address as fast in a large subnet as in a small
// one.
type freeRange struct {
	structs.Meta
	SubnetID structs.SubnetID `codec:"s"`
	AddressRange
}

// The key has the last address, so that taking the first address of a range keeps the key.
var freeRangeTable = state.NewTable("network_free_ranges", func(v *freeRange) []string {
	return []string{string(v.SubnetID), addressKey(v.Last)}
})

// addressKey returns a key component that sorts like the addresses.
func addressKey(a netip.Addr) string {
	b := a.As16()
	return string(b[:])
}

// rangeFrom returns the first free range of the subnet that ends at a or later, or nil.
func rangeFrom(r state.Reader, s structs.SubnetID, a netip.Addr) *freeRange {
	for f := range state.ScanFrom(freeRangeTable, r, "id", string(s), addressKey(a)) {
		if f.SubnetID != s {
			return nil
		}
		return f
	}
	return nil
}

// freeRanges iterates over the free ranges of a subnet in the order of their addresses.
func freeRanges(r state.Reader, s structs.SubnetID) iter.Seq[*freeRange] {
	return freeRangeTable.Scan(r, "id", string(s))
}

// FreeIPv4 returns the number of addresses that the pools of an IPv4 subnet have left.
func FreeIPv4(r state.Reader, s structs.SubnetID) (n int) {
	for f := range freeRanges(r, s) {
		n += int(binary.BigEndian.Uint32(f.Last.AsSlice())-binary.BigEndian.Uint32(f.First.AsSlice())) + 1
	}
	return n
}

// takeAddress takes a free address from the pools of a subnet. seed spreads the addresses over
// the free ranges, so that an address that was just released is rarely the next one.
func takeAddress(tx *state.Txn, s *Subnet, seed uint64) (netip.Addr, bool) {
	if len(s.Pools) == 0 {
		return netip.Addr{}, false
	}
	f := rangeFrom(tx, s.ID, pointIn(s.Pools[seed%uint64(len(s.Pools))], seed))
	if f == nil {
		f = freeRangeTable.First(tx, "id", string(s.ID))
	}
	if f == nil {
		return netip.Addr{}, false
	}
	a := f.First
	occupy(tx, s.ID, a)
	return a, true
}

// pointIn returns an address of the range that depends on seed. It varies the lowest 32 bits.
func pointIn(r AddressRange, seed uint64) netip.Addr {
	first, last := r.First.As16(), r.Last.As16()
	low := func(b [16]byte) uint64 {
		return uint64(b[12])<<24 | uint64(b[13])<<16 | uint64(b[14])<<8 | uint64(b[15])
	}
	if [12]byte(first[:12]) != [12]byte(last[:12]) {
		return r.First
	}
	n := low(first) + seed%(low(last)-low(first)+1)
	first[12], first[13], first[14], first[15] = byte(n>>24), byte(n>>16), byte(n>>8), byte(n)
	a := netip.AddrFrom16(first)
	if r.First.Is4() {
		return a.Unmap()
	}
	return a
}

// occupy removes an address from the free ranges. It does nothing if the address is not in a pool.
func occupy(tx *state.Txn, s structs.SubnetID, a netip.Addr) {
	f := rangeFrom(tx, s, a)
	if f == nil || !f.Contains(a) {
		return
	}
	if f.First != a {
		freeRangeTable.Put(tx, &freeRange{SubnetID: s, AddressRange: AddressRange{f.First, a.Prev()}})
	}
	if f.Last == a {
		freeRangeTable.Delete(tx, string(s), addressKey(f.Last))
		return
	}
	freeRangeTable.Put(tx, &freeRange{SubnetID: s, AddressRange: AddressRange{a.Next(), f.Last}})
}

// release returns an address to the free ranges, unless it is held or not in a pool.
func release(tx *state.Txn, s *Subnet, a netip.Addr) {
	if !slices.ContainsFunc(s.Pools, func(p AddressRange) bool { return p.Contains(a) }) ||
		AddressHolder(tx, s.ID, a) != "" {
		return
	}
	merged := AddressRange{a, a}
	if f := rangeFrom(tx, s.ID, a); f != nil && f.First == a.Next() {
		merged.Last = f.Last // replaces f, which has the same key
	}
	if a.Prev().IsValid() {
		if f := freeRangeTable.Get(tx, string(s.ID), addressKey(a.Prev())); f != nil {
			merged.First = f.First
			freeRangeTable.Delete(tx, string(s.ID), addressKey(f.Last))
		}
	}
	freeRangeTable.Put(tx, &freeRange{SubnetID: s.ID, AddressRange: merged})
}

// resetFree computes the free ranges of a subnet anew from its pools and the addresses in use.
func resetFree(tx *state.Txn, s *Subnet) {
	for _, f := range slices.Collect(freeRanges(tx, s.ID)) {
		freeRangeTable.Delete(tx, string(s.ID), addressKey(f.Last))
	}
	for _, p := range s.Pools {
		freeRangeTable.Put(tx, &freeRange{SubnetID: s.ID, AddressRange: p})
	}
	for _, h := range subnetHolds(tx, s.ID) {
		occupy(tx, s.ID, h.IP.Address)
	}
	for p := range SubnetPorts(tx, s.ID) {
		for _, ip := range p.FixedIPs {
			if ip.SubnetID == s.ID {
				occupy(tx, s.ID, ip.Address)
			}
		}
	}
}

// EUI64 returns the address that an interface gives itself in an IPv6 subnet with SLAAC.
func EUI64(prefix netip.Prefix, mac string) netip.Addr {
	hw, err := net.ParseMAC(mac)
	if err != nil || len(hw) != 6 {
		return netip.Addr{}
	}
	b := prefix.Masked().Addr().As16()
	copy(b[8:], []byte{hw[0] ^ 2, hw[1], hw[2], 0xff, 0xfe, hw[3], hw[4], hw[5]})
	return netip.AddrFrom16(b)
}

// ProjectAddress returns the address of Nova's IPv6 backend account_identifier: a prefix of 64 bits,
// four bytes of the SHA-1 of the project's id, ff, and the last three bytes of the MAC address.
func ProjectAddress(prefix netip.Prefix, project structs.ProjectID, mac string) netip.Addr {
	b, hash := EUI64(prefix, mac).As16(), sha1.Sum([]byte(project))
	copy(b[8:12], hash[:])
	b[12] = 0xff
	return netip.AddrFrom16(b)
}

package networks

import (
	"math/big"
	"net/netip"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// AddressUse counts the addresses of subnets, and those in their allocation pools.
type AddressUse struct{ Total, Used, PoolTotal, PoolUsed big.Int }

// Add counts the addresses of a subnet. Held addresses are used.
func (u *AddressUse) Add(r state.Reader, s *Subnet) {
	u.Total.Add(&u.Total, HostAddresses(s.CIDR).Size())
	used := len(subnetHolds(r, s.ID))
	for range SubnetPorts(r, s.ID) {
		used++
	}
	u.Used.Add(&u.Used, big.NewInt(int64(used)))
	for _, p := range s.Pools {
		u.PoolTotal.Add(&u.PoolTotal, p.Size())
		u.PoolUsed.Add(&u.PoolUsed, p.Size())
	}
	for f := range freeRanges(r, s.ID) {
		u.PoolUsed.Sub(&u.PoolUsed, f.Size())
	}
}

// Serves reports whether ports with a device owner get addresses of the subnet without naming it. An instance
// whose zone is not chosen yet matches every zone.
func (s *Subnet) Serves(owner string) bool {
	return len(s.ServiceTypes) == 0 || slices.ContainsFunc(s.ServiceTypes, func(t string) bool {
		return t == owner || owner == OwnerCompute && strings.HasPrefix(t, OwnerCompute)
	})
}

// subnetsFor returns the subnets of a network that serve a port, in the order of preference.
func subnetsFor(r state.Reader, p *Port) []*Subnet {
	all := slices.DeleteFunc(SubnetsOf(r, p.NetworkID), func(s *Subnet) bool { return !s.Serves(p.DeviceOwner) })
	slices.SortStableFunc(all, func(a, b *Subnet) int {
		return min(len(b.ServiceTypes), 1) - min(len(a.ServiceTypes), 1)
	})
	return all
}

// checkServed refuses a new port that has got no address because the subnets serve others.
func checkServed(r state.Reader, p *Port) error {
	if len(p.FixedIPs) == 0 && slices.ContainsFunc(SubnetsOf(r, p.NetworkID),
		func(s *Subnet) bool { return !s.Serves(p.DeviceOwner) }) {
		return errorf(ReasonNoAddress, "No valid service subnet for the given device owner: no subnet of network %s "+
			"serves %q.", p.NetworkID, p.DeviceOwner)
	}
	return nil
}

// SomeFreeAddresses returns up to n free addresses of the allocation pools of a subnet.
func SomeFreeAddresses(r state.Reader, id structs.SubnetID, n int) (all []netip.Addr) {
	for f := range freeRanges(r, id) {
		for a := f.First; f.Contains(a); a = a.Next() {
			if len(all) >= n {
				return all
			}
			all = append(all, a)
		}
	}
	return all
}

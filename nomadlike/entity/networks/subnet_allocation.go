package networks

import (
	"math/big"
	"net/netip"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Refusals of a subnet for which its pool has no room.
const (
	ReasonPoolExhausted Reason = "SubnetAllocationError"
	ReasonPoolQuota     Reason = "SubnetPoolQuotaExceeded"
)

// poolAllocations returns the CIDRs of the subnets of a pool.
func poolAllocations(r state.Reader, id structs.SubnetPoolID) (all []netip.Prefix) {
	for s := range poolSubnets(r, id) {
		all = append(all, s.CIDR)
	}
	return all
}

// allocate checks that a new subnet fits into its pool and its network. With choose, it first moves the subnet to
// the smallest free prefix of the pool that is large enough.
func allocate(r state.Reader, s *Subnet, choose bool) error {
	for other := range NetworkSubnets(r, s.NetworkID) {
		if other.IPVersion() == s.IPVersion() && other.PoolID != s.PoolID {
			return errorf(ReasonPoolAffinity, "Subnets hosted on the same network must be allocated from the same "+
				"subnet pool.")
		}
	}
	p := GetSubnetPool(r, s.PoolID)
	switch {
	case s.PoolID == "":
		return nil
	case p == nil:
		return SubnetPoolNotFound(s.PoolID)
	}
	free := PrefixSet(p.Prefixes, poolAllocations(r, p.ID))
	if choose {
		var best netip.Prefix
		for _, f := range free.Prefixes() {
			if f.Bits() <= s.CIDR.Bits() && f.Bits() > best.Bits() {
				best = f
			}
		}
		if !best.IsValid() {
			return errorf(ReasonPoolExhausted, "Failed to allocate subnet: Insufficient prefix space to allocate "+
				"subnet size /%d.", s.CIDR.Bits())
		}
		s.moveTo(netip.PrefixFrom(best.Addr(), s.CIDR.Bits()))
	}
	if !free.ContainsPrefix(s.CIDR) {
		return errorf(ReasonPoolExhausted, "Failed to allocate subnet: %s is not free in subnet pool %s.", s.CIDR, p.ID)
	}
	return checkPoolQuota(r, p, s)
}

// moveTo gives a subnet another CIDR of the same length. The gateway and the pools keep their host bits.
func (s *Subnet) moveTo(cidr netip.Prefix) {
	from, to := s.CIDR.Addr().AsSlice(), cidr.Addr().AsSlice()
	move := func(a netip.Addr) netip.Addr {
		b := a.AsSlice()
		for i := range min(len(b), len(from), len(to)) {
			b[i] ^= from[i] ^ to[i]
		}
		a, _ = netip.AddrFromSlice(b)
		return a
	}
	s.CIDR, s.Gateway, s.Pools = cidr, move(s.Gateway), slices.Clone(s.Pools)
	for i, p := range s.Pools {
		s.Pools[i] = AddressRange{move(p.First), move(p.Last)}
	}
}

// checkPoolQuota refuses a new subnet with which its project would have more than the pool's Quota.
func checkPoolQuota(r state.Reader, p *SubnetPool, s *Subnet) error {
	if p.Quota == nil {
		return nil
	}
	size := func(cidr netip.Prefix) *big.Int { return AddressRange{cidr.Addr(), LastAddress(cidr)}.Size() }
	used, limit := size(s.CIDR), big.NewInt(int64(*p.Quota))
	if p.IPVersion() == 6 {
		limit.Lsh(limit, 64)
	}
	for other := range poolSubnets(r, p.ID) {
		if other.ProjectID == s.ProjectID {
			used.Add(used, size(other.CIDR))
		}
	}
	if used.Cmp(limit) > 0 {
		return errorf(ReasonPoolQuota, "Per-project subnet pool prefix quota exceeded: subnet pool %s "+
			"allows %d.", p.ID, *p.Quota)
	}
	return nil
}

// Size returns the number of addresses in the range.
func (r AddressRange) Size() *big.Int {
	n := new(big.Int).SetBytes(r.Last.AsSlice())
	n.Sub(n, new(big.Int).SetBytes(r.First.AsSlice()))
	return n.Add(n, big.NewInt(1))
}

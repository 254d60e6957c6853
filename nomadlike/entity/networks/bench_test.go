package networks

import (
	"fmt"
	"net/netip"
	"testing"

	"github.com/kilonova-cloud/kilonova/nomadlike/fsm/fsmtest"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// BenchmarkAddress takes and releases an address, in subnets of different sizes of which up to
// 10,000 addresses are in use.
func BenchmarkAddress(b *testing.B) {
	for _, cidr := range []string{"10.0.0.0/28", "10.0.0.0/16", "10.0.0.0/8", "fd00::/64"} {
		b.Run(cidr, func(b *testing.B) {
			m := fsmtest.New()
			prefix := netip.MustParsePrefix(cidr)
			first := prefix.Addr().Next()
			last := first
			for range 1<<min(20, prefix.Addr().BitLen()-prefix.Bits()) - 3 {
				last = last.Next()
			}
			s := &Subnet{ID: "s", CIDR: prefix, Pools: []AddressRange{{first, last}}}
			m.Write(func(tx *state.Txn) {
				resetFree(tx, s)
				for i := range uint64(10000) {
					if a, ok := takeAddress(tx, s, i*7919); ok && i%2 == 0 && i > 8 {
						release(tx, s, a)
					}
				}
			})
			b.ReportAllocs()
			m.Write(func(tx *state.Txn) {
				release(tx, s, first)
				for i := range b.N {
					if a, ok := takeAddress(tx, s, uint64(i)*104729); ok {
						release(tx, s, a)
					}
				}
			})
		})
	}
}

// BenchmarkPortCreate creates ports in one network, each with an address and the default group.
func BenchmarkPortCreate(b *testing.B) {
	m := fsmtest.New()
	n := Network{ID: "n", Type: TypeVXLAN}
	n.ProjectID = "p"
	_ = fsmtest.Propose(m, NetworkCreate, &NetworkCreateRequest{Networks: []Network{n}, Now: 1})
	cidr := netip.MustParsePrefix("10.0.0.0/8")
	_ = fsmtest.Propose(m, SubnetCreate, &SubnetCreateRequest{Now: 1, Subnets: []Subnet{{ID: "s", NetworkID: "n",
		CIDR: cidr, Pools: []AddressRange{{netip.MustParseAddr("10.0.0.2"), netip.MustParseAddr("10.255.255.254")}}}}})
	_ = fsmtest.Propose(m, QuotaSet, &QuotaSetRequest{ProjectID: "p", Limits: map[string]int64{QuotaPort: -1}})
	b.ReportAllocs()
	for i := range b.N {
		spec := PortSpec{Port: Port{ID: structs.PortID(fmt.Sprintf("%036d", i)), NetworkID: "n"}, AutoAddresses: true,
			DefaultGroup: true}
		spec.Port.ProjectID = "p"
		if err := fsmtest.Propose(m, PortCreate, &PortCreateRequest{Ports: []PortSpec{spec}, Now: 2}); err != nil {
			b.Fatal(err)
		}
	}
}

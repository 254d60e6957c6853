package networks

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/kilonova-cloud/kilonova/nomadlike/fsm/fsmtest"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// TestAddressesAreNeitherSharedNorLost does random operations on two small subnets. After each one,
// every address belongs to one port or is free, and the usage is what the tables say.
func TestAddressesAreNeitherSharedNorLost(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		w := newAllocationWorld(t)
		t.Repeat(map[string]func(*rapid.T){
			"":               w.check,
			"create port":    w.createPort,
			"move port":      w.movePort,
			"change MAC":     w.changeMAC,
			"delete port":    w.deletePort,
			"change pools":   w.changePools,
			"slaac subnet":   w.toggleSLAAC,
			"toggle service": w.toggleDHCP,
		})
		require.Equal(t, w.m.Bytes(t), w.m.Replay(t), "a replay of the log must give the same state")
	})
}

type allocationWorld struct {
	m       *fsmtest.Machine
	subnets []structs.SubnetID
	n       int
}

const testNetwork = structs.NetworkID("net")

func newAllocationWorld(t *rapid.T) *allocationWorld {
	w := &allocationWorld{m: fsmtest.New(), subnets: []structs.SubnetID{"a", "b"}}
	n := Network{ID: testNetwork, Type: TypeVXLAN}
	n.ProjectID = "p"
	require.NoError(t, fsmtest.Propose(w.m, NetworkCreate, &NetworkCreateRequest{Networks: []Network{n}, Now: 1}))
	for i, id := range w.subnets {
		s := Subnet{ID: id, NetworkID: testNetwork, CIDR: netip.MustParsePrefix(fmt.Sprintf("10.0.%d.0/28", i)),
			Gateway: netip.MustParseAddr(fmt.Sprintf("10.0.%d.1", i)),
			Pools:   []AddressRange{testRange(i, 2, 14)}}
		s.ProjectID = "p"
		require.NoError(t, fsmtest.Propose(w.m, SubnetCreate, &SubnetCreateRequest{Subnets: []Subnet{s}, Now: 1}))
	}
	return w
}

func testRange(subnet, first, last int) AddressRange {
	return AddressRange{netip.AddrFrom4([4]byte{10, 0, byte(subnet), byte(first)}),
		netip.AddrFrom4([4]byte{10, 0, byte(subnet), byte(last)})}
}

func (w *allocationWorld) read() state.Reader { return w.m.Store.Snapshot() }

// wishes draws the addresses that a request asks for.
func (w *allocationWorld) wishes(t *rapid.T) []FixedIP {
	return rapid.SliceOfN(rapid.Custom(func(t *rapid.T) FixedIP {
		i := rapid.IntRange(0, 1).Draw(t, "subnet")
		wish := FixedIP{SubnetID: w.subnets[i]}
		if rapid.Bool().Draw(t, "chosen") {
			wish.Address = testRange(i, rapid.IntRange(1, 15).Draw(t, "address"), 0).First
		}
		return wish
	}), 0, 3).Draw(t, "wishes")
}

func (w *allocationWorld) createPort(t *rapid.T) {
	w.n++
	spec := PortSpec{Port: Port{ID: structs.PortID(fmt.Sprint("port-", w.n)), NetworkID: testNetwork,
		FixedIPs: w.wishes(t)}, AutoAddresses: rapid.Bool().Draw(t, "auto")}
	spec.Port.ProjectID = "p"
	if rapid.Bool().Draw(t, "own MAC") {
		spec.Port.MAC = drawMAC(t)
	}
	err := fsmtest.Propose(w.m, PortCreate, &PortCreateRequest{Ports: []PortSpec{spec}, Now: 2})
	w.refusable(t, err)
	if err == nil && !spec.AutoAddresses {
		w.checkWishes(t, spec.Port.ID, spec.Port.FixedIPs)
	}
}

// checkWishes wants each chosen address on a new port, and one from a pool for each other wish.
func (w *allocationWorld) checkWishes(t *rapid.T, id structs.PortID, wishes []FixedIP) {
	has, open := GetPort(w.read(), id).FixedIPs, 0
	for _, wish := range wishes {
		if wish.Address.IsValid() {
			require.Contains(t, has, wish)
		} else {
			open++
		}
	}
	for _, ip := range has {
		if s := GetSubnet(w.read(), ip.SubnetID); !s.Automatic() && !slices.Contains(wishes, ip) {
			open--
			require.NotEqual(t, s.Gateway, ip.Address)
			require.True(t, slices.ContainsFunc(s.Pools, func(p AddressRange) bool { return p.Contains(ip.Address) }))
		}
	}
	require.Zero(t, open, "wishes %v, addresses %v", wishes, has)
}

// drawMAC draws one of the few MAC addresses whose SLAAC addresses are the pool of subnet v6.
func drawMAC(t *rapid.T) string {
	return fmt.Sprintf("02:00:00:00:00:%02d", rapid.IntRange(1, 6).Draw(t, "MAC"))
}

func (w *allocationWorld) changeMAC(t *rapid.T) {
	p := w.anyPort(t).Copy()
	p.MAC = drawMAC(t)
	w.refusable(t, fsmtest.Propose(w.m, PortUpdate, &PortUpdateRequest{Port: *p, Now: 3}))
}

// refusable accepts success and the refusals that users see.
func (w *allocationWorld) refusable(t *rapid.T, err error) {
	if err != nil {
		require.NotEqual(t, structs.KindInternal, structs.KindOf(err), "%v", err)
	}
}

func (w *allocationWorld) anyPort(t *rapid.T) *Port {
	ports := slices.Collect(Ports(w.read()))
	ports = slices.DeleteFunc(ports, func(p *Port) bool { return p.DeviceOwner != "" })
	if len(ports) == 0 {
		t.Skip("no port")
	}
	return rapid.SampledFrom(ports).Draw(t, "port")
}

func (w *allocationWorld) movePort(t *rapid.T) {
	p := w.anyPort(t).Copy()
	p.FixedIPs = w.wishes(t)
	w.refusable(t, fsmtest.Propose(w.m, PortUpdate, &PortUpdateRequest{Port: *p, Now: 3}))
}

func (w *allocationWorld) deletePort(t *rapid.T) {
	require.NoError(t, fsmtest.Propose(w.m, PortDelete, &PortDeleteRequest{ID: w.anyPort(t).ID, Now: 4}))
}

func (w *allocationWorld) changePools(t *rapid.T) {
	i := rapid.IntRange(0, 1).Draw(t, "subnet")
	s := *GetSubnet(w.read(), w.subnets[i])
	middle := rapid.IntRange(3, 12).Draw(t, "middle")
	s.Pools = []AddressRange{testRange(i, 2, middle-1), testRange(i, middle+1, 14)}
	require.NoError(t, fsmtest.Propose(w.m, SubnetUpdate, &SubnetUpdateRequest{Subnet: s, Now: 5}))
}

func (w *allocationWorld) toggleSLAAC(t *rapid.T) {
	if GetSubnet(w.read(), "v6") != nil {
		require.NoError(t, fsmtest.Propose(w.m, SubnetDelete, &SubnetDeleteRequest{ID: "v6", Now: 6}))
		return
	}
	s := Subnet{ID: "v6", NetworkID: testNetwork, CIDR: netip.MustParsePrefix("fd00::/64"), RAMode: ModeSLAAC,
		AddressMode: rapid.SampledFrom([]IPv6Mode{ModeSLAAC, ""}).Draw(t, "mode")}
	s.Pools = []AddressRange{{EUI64(s.CIDR, "02:00:00:00:00:01"), EUI64(s.CIDR, "02:00:00:00:00:06")}}
	s.ProjectID = "p"
	require.NoError(t, fsmtest.Propose(w.m, SubnetCreate, &SubnetCreateRequest{Subnets: []Subnet{s}, Now: 6}))
}

func (w *allocationWorld) toggleDHCP(t *rapid.T) {
	s := *GetSubnet(w.read(), rapid.SampledFrom(w.subnets).Draw(t, "subnet"))
	s.NoDHCP = !s.NoDHCP
	require.NoError(t, fsmtest.Propose(w.m, SubnetUpdate, &SubnetUpdateRequest{Subnet: s, Now: 7}))
}

func (w *allocationWorld) check(t *rapid.T) {
	r := w.read()
	owners, ports := map[netip.Addr]structs.PortID{}, 0
	for p := range Ports(r) {
		ports++
		for _, ip := range p.FixedIPs {
			require.Empty(t, owners[ip.Address], "two ports have address %s", ip.Address)
			require.NotNil(t, GetSubnet(r, ip.SubnetID), "port %s has an address in a deleted subnet", p.ID)
			owners[ip.Address] = p.ID
			if s := GetSubnet(r, ip.SubnetID); s.ID == "v6" && !p.ownService() {
				require.Equal(t, EUI64(s.CIDR, p.MAC), ip.Address, "SLAAC address of port %s", p.ID)
			}
		}
	}
	for s := range Subnets(r) {
		last := netip.Addr{}
		free := map[netip.Addr]bool{}
		for f := range freeRanges(r, s.ID) {
			require.NotEqual(t, last, f.First.Prev(), "free ranges must not touch")
			for a := f.First; a.Compare(f.Last) <= 0; a = a.Next() {
				free[a] = true
			}
			last = f.Last
		}
		for _, pool := range s.Pools {
			for a := pool.First; a.Compare(pool.Last) <= 0; a = a.Next() {
				require.Equal(t, owners[a] == "", free[a], "address %s: free or in use, not both or neither", a)
				delete(free, a)
			}
		}
		require.Empty(t, free, "free addresses outside of the pools")
	}
	require.EqualValues(t, ports, QuotaUsage(r, "p")[QuotaPort], "usage of the port quota")
}

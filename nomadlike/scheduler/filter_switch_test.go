package scheduler

import (
	"net/netip"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
)

// newSwitchWorld has one host, with virtual switches and without a volume store.
func newSwitchWorld() (*world, *instances.Host) {
	w, h := newWorld(), hostNo(1)
	w.put(h)
	w.write(func(tx *state.Txn) {
		networks.PutAgent(tx, &networks.Agent{HostID: h.ID, Physical: []string{"lab"},
			Missing: map[networks.NetworkType]string{networks.TypeLocal: "no", networks.TypeVXLAN: "not VXLAN"}})
	})
	return w, h
}

func TestHostWithOnlySwitches(t *testing.T) {
	t.Parallel()
	w, h := newSwitchWorld()
	cache := NewCache()
	vlan := []*networks.Network{{Type: networks.TypeVLAN, PhysicalNetwork: "lab"}}
	vxlan := []*networks.Network{{Type: networks.TypeVXLAN}}
	for why, change := range map[string]func(*Request){
		"not VXLAN":                    func(r *Request) { r.Networks = vxlan },
		"do not serve floating IPs":    func(r *Request) { r.Networks, r.Services = vlan, "floating IPs" },
		"do not serve foreign ports":   func(r *Request) { r.Services = "foreign ports" },
		"only volumes of an external ": func(r *Request) { r.Stores = []string{""} },
	} {
		fits, refused := small(1), small(2)
		fits.Networks = vlan
		change(&refused)
		require.Equal(t, h.ID, w.scheduler(t, cache).Place([]Request{fits})[0].HostID)
		p := w.scheduler(t, cache).Place([]Request{refused})[0]
		require.Empty(t, p.HostID, why)
		require.Contains(t, p.Explanation.Refused[0].Example, why)
	}
}

func TestServicesOfPorts(t *testing.T) {
	t.Parallel()
	w, h := newSwitchWorld()
	owner, at := networks.Resource{ProjectID: "p"}, netip.MustParseAddr
	w.apply(t, networks.NetworkCreate.Type, &networks.NetworkCreateRequest{Networks: []networks.Network{
		{Resource: owner, ID: "n", Type: networks.TypeFlat, PhysicalNetwork: "lab", MTU: 1500}}})
	w.apply(t, networks.SubnetCreate.Type, &networks.SubnetCreateRequest{Subnets: []networks.Subnet{{Resource: owner,
		ID: "s", NetworkID: "n", CIDR: netip.MustParsePrefix("192.0.2.0/24"), Gateway: at("192.0.2.1"),
		Pools: []networks.AddressRange{{First: at("192.0.2.2"), Last: at("192.0.2.9")}}}}})
	w.apply(t, networks.PortCreate.Type, &networks.PortCreateRequest{Ports: []networks.PortSpec{{AutoAddresses: true,
		Port: networks.Port{Resource: owner, ID: "port", NetworkID: "n", DeviceID: "vm"}}}})
	of := func(r Request) string { return servicesOf(w.Snapshot(), &r) }
	require.Empty(t, of(Request{InstanceID: "vm"}))
	w.apply(t, networks.RouterCreate.Type, &networks.RouterCreateRequest{Routers: []networks.RouterSpec{
		{Router: networks.Router{Resource: owner, ID: "r"}}}})
	w.apply(t, networks.RouterInterfaceAdd.Type, &networks.RouterInterfaceRequest{RouterID: "r", SubnetID: "s"})
	require.Contains(t, of(Request{InstanceID: "vm"}), "gateway is a router of this cloud")
	require.NotEmpty(t, of(Request{InstanceID: "vm", Move: &Move{Source: "with-routers"}}))
	require.Empty(t, of(Request{InstanceID: "vm", Move: &Move{Source: h.ID}}), "it can leave its host")

	w.write(func(tx *state.Txn) {
		s := *settings.GetClusterSettings(tx)
		s.Format = fsm.FormatCurrent
		settings.PutClusterSettings(tx, &s)
	})
	w.apply(t, networks.ExternalReserve.Type, &networks.ExternalReserveRequest{IDs: []string{"foreign"}, ProjectID: "p"})
	w.write(func(tx *state.Txn) {
		require.NoError(t, networks.ConnectExternal(tx, "foreign", []networks.ExternalPort{{ID: "of-neutron"}}))
	})
	require.Contains(t, of(Request{InstanceID: "foreign"}), "external Network service")

	put := &jobs.PutRequest{Job: jobs.Job{Key: shop, Goal: jobs.Running}, Submit: true,
		Version: &jobs.Version{Spec: jobs.Spec{Groups: []jobs.Group{{Name: "plain", Count: 1},
			{Name: "checked", Count: 1, Checks: []networks.Check{{Port: 80}}}}}}}
	put.Job.Counts = jobs.CountsAfter(w.Snapshot(), &put.Job, put.Version)
	w.apply(t, jobs.JobPut.Type, put)
	services := map[string]string{}
	for _, id := range w.fill(t, func(*jobs.Slot) bool { return true }) {
		r := w.slotRequest(id)
		services[r.Slot.Group] = of(r)
	}
	require.Equal(t, map[string]string{"plain": "", "checked": "the checks of jobs"}, services)
}

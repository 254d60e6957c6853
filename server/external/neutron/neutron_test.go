package neutron_test

import (
	"context"
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/coretest"
	"github.com/kilonova-cloud/kilonova/nomadlike/duty/dutytest"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/server/external/neutron"
	"github.com/kilonova-cloud/kilonova/server/external/neutron/neutrontest"
	"github.com/kilonova-cloud/kilonova/server/external/serviceuser"
)

// harness is an instance on a host with one port that was made for it and one that was given.
type harness struct {
	t           *testing.T
	server      *neutrontest.Server
	client      *neutron.Client
	core        *coretest.Core
	ins         *instances.Instance
	made, given string
}

func newHarness(t *testing.T) *harness {
	h := &harness{t: t, server: neutrontest.New(t), core: coretest.New()}
	h.client = h.server.Client()
	host := h.core.AddHost("host-1")
	h.ins = &instances.Instance{ID: "i1", ProjectID: "p", VM: instances.VMActive, HostID: host.ID, Host: host.Name,
		Hostname: "web", LaunchedAt: 1}
	net := h.server.AddNetwork("net", "p")
	h.made = h.server.Add("ports", neutrontest.Object{"network_id": net, "device_id": "i1"})
	h.given = h.server.Add("ports", neutrontest.Object{"network_id": net})
	h.core.Write(func(tx *state.Txn) { instances.PutInstance(tx, h.ins) })
	_, err := networks.ExternalReserve.Propose(t.Context(), h.core, &networks.ExternalReserveRequest{
		IDs: []string{"i1"}, ProjectID: "p"})
	require.NoError(t, err)
	h.core.Write(func(tx *state.Txn) {
		err = networks.ConnectExternal(tx, "i1", []networks.ExternalPort{
			{ID: structs.PortID(h.made), OfInstance: true, Tag: "first"}, {ID: structs.PortID(h.given)}})
	})
	require.NoError(t, err)
	return h
}

func (h *harness) bind(host string, req instances.BindPortsRequest) ([]instances.Interface, error) {
	return h.client.Bind(h.t.Context(), h.core, h.ins, &instances.Host{Name: host, Zone: "nova"}, &req)
}

func TestBind(t *testing.T) {
	t.Parallel()
	h := newHarness(t)
	h.server.Unfit = []string{"host-2"}
	_, err := h.bind("host-2", instances.BindPortsRequest{})
	require.Equal(t, structs.KindNoCapacity, structs.KindOf(err), "the build must go to another host")

	list, err := h.bind("host-1", instances.BindPortsRequest{})
	require.NoError(t, err)
	require.Len(t, list, 2)
	require.Equal(t, instances.Interface{PortID: structs.PortID(h.made), MAC: list[0].MAC, MTU: 1450, Tag: "first",
		VIF: &networks.VIF{Type: "ovs", Bridge: "br-int"}, FixedIPs: list[0].FixedIPs}, list[0])
	require.Len(t, list[0].FixedIPs, 1)
	p := h.server.Get("ports", h.given)
	require.Equal(t, []any{"i1", "compute:nova", "host-1"},
		[]any{p["device_id"], p["device_owner"], p["binding:host_id"]})
	require.Equal(t, "net", networks.ExternalPorts(h.core.Stale(), "i1")[1].Network)
}

func TestBindWaitsForNeutronsAgent(t *testing.T) {
	t.Parallel()
	h := newHarness(t)
	_, err := h.bind("host-1", instances.BindPortsRequest{})
	require.NoError(t, err)
	done := make(chan error, 1)
	go func() {
		_, err := h.bind("host-1", instances.BindPortsRequest{Await: true})
		done <- err
	}()
	for _, id := range []string{h.made, h.given} {
		select {
		case err := <-done:
			t.Fatalf("Bind returned while a port is down: %v", err)
		default:
		}
		h.server.Change("ports", id, neutrontest.Object{"status": "ACTIVE"})
	}
	require.NoError(t, <-done)
}

func TestLiveMigration(t *testing.T) {
	t.Parallel()
	h := newHarness(t)
	_, err := h.bind("host-1", instances.BindPortsRequest{})
	require.NoError(t, err)
	h.server.Change("ports", h.made, neutrontest.Object{"binding:profile": neutrontest.Object{"own": true}})
	_, err = h.bind("host-3", instances.BindPortsRequest{Prepare: true}) // a migration that fails
	require.NoError(t, err)
	for range 2 { // the second attempt finds the bindings of the first one
		list, err := h.bind("host-2", instances.BindPortsRequest{Prepare: true})
		require.NoError(t, err)
		require.Equal(t, "ovs", list[0].VIF.Type)
	}
	require.Equal(t, "host-1", h.server.Get("ports", h.made)["binding:host_id"], "the guest is still there")
	require.Equal(t, neutrontest.Object{"own": true, "migrating_to": "host-2"}, h.profile())
	require.Equal(t, []string{"host-2"}, h.server.Bindings(h.made))
	_, err = h.bind("host-2", instances.BindPortsRequest{})
	require.NoError(t, err)
	require.Equal(t, "host-2", h.server.Get("ports", h.made)["binding:host_id"])
	require.Equal(t, []string{"host-2"}, h.server.Bindings(h.made))
	require.Equal(t, neutrontest.Object{"own": true}, h.profile())
}

func TestLiveMigrationSaysThatItAwaitsTheTakeOver(t *testing.T) {
	t.Parallel()
	h := newHarness(t)
	_, err := h.bind("host-1", instances.BindPortsRequest{})
	require.NoError(t, err)
	h.core.Write(backups.Restored)
	h.client = neutron.New(neutron.Config{Endpoint: h.server.URL,
		Transport: serviceuser.UntilTakeOver(&http.Transport{DisableKeepAlives: true}, h.core.Stale),
		Account: serviceuser.Account{AuthURL: h.server.URL + "/v3", Username: "kilonova", Password: "secret",
			Project: "service"}})
	_, err = h.bind("host-2", instances.BindPortsRequest{Prepare: true})
	require.ErrorContains(t, err, "operator take-over")
}

func (h *harness) profile() any { return h.server.Get("ports", h.made)["binding:profile"] }

// TestFailedLiveMigration: the destination is removed from the ports when the operation has ended,
// or when the instance next starts on any host.
func TestFailedLiveMigration(t *testing.T) {
	t.Parallel()
	for _, next := range []string{"", "host-1", "host-3"} {
		h := newHarness(t)
		operate := func(id structs.OperationID) {
			ins := h.ins.Copy()
			ins.OperationID = id
			h.core.Write(func(tx *state.Txn) { instances.PutInstance(tx, ins) })
			require.NoError(t, h.client.Refresh(t.Context(), h.core, "i1"))
		}
		_, err := h.bind("host-1", instances.BindPortsRequest{})
		require.NoError(t, err)
		_, err = h.bind("host-2", instances.BindPortsRequest{Prepare: true})
		require.NoError(t, err)
		operate("migration")
		require.Equal(t, neutrontest.Object{"migrating_to": "host-2"}, h.profile())
		if next == "" {
			operate("")
		} else {
			_, err = h.bind(next, instances.BindPortsRequest{})
			require.NoError(t, err)
		}
		require.Empty(t, h.profile(), next)
		require.Empty(t, h.server.Bindings(h.made), next)
	}
}

// TestCrashedServer: the ports that a server was creating are deleted when it is back, or when the
// reservation expires.
func TestCrashedServer(t *testing.T) {
	t.Parallel()
	h := newHarness(t)
	lost := h.server.Add("ports", neutrontest.Object{"device_id": "i2"})
	_, err := networks.ExternalReserve.Propose(t.Context(), h.core, &networks.ExternalReserveRequest{
		IDs: []string{"i2"}, Now: 1, ServerID: "crashed"})
	require.NoError(t, err)
	k := h.client.NewKeeper()
	dutytest.Fails(t, dutytest.Refusal, func(ctx context.Context) { k.Run(ctx, dutytest.Refusing{Core: h.core}) })
	require.NoError(t, k.Round(t.Context(), h.core)) // finds that it is too old
	require.NoError(t, k.Round(t.Context(), h.core))
	require.Nil(t, h.server.Get("ports", lost))
	require.Nil(t, networks.GetExternalDevice(h.core.Stale(), "i2"))
	require.NotNil(t, h.server.Get("ports", h.made))
}

func TestRefresh(t *testing.T) {
	t.Parallel()
	h := newHarness(t)
	require.NoError(t, h.client.Refresh(t.Context(), h.core, "i1"))
	index := h.core.Stale().Index()
	require.NoError(t, h.client.Refresh(t.Context(), h.core, "i1"))
	require.Equal(t, index, h.core.Stale().Index(), "nothing has changed")

	h.server.Add("floatingips", neutrontest.Object{"port_id": h.made, "floating_ip_address": "192.0.2.7",
		"fixed_ip_address": "10.0.0.10"})
	require.NoError(t, h.client.Refresh(t.Context(), h.core, "i1"))
	require.Equal(t, "192.0.2.7", networks.ExternalPorts(h.core.Stale(), "i1")[0].FloatingIPs[0].Floating.String())

	h.server.Change("ports", h.given, nil)
	require.NoError(t, h.client.Refresh(t.Context(), h.core, "i1"))
	op := instances.GetOperation(h.core.Stale(), instances.GetInstance(h.core.Stale(), "i1").OperationID)
	require.Equal(t, instances.OpDetachInterface, op.Kind)
	require.Equal(t, structs.PortID(h.given), op.Args.PortID)
	h.core.Drive(nil)
	require.Len(t, networks.ExternalPorts(h.core.Stale(), "i1"), 1)

	_, err := commands.OperationCreate.Propose(t.Context(), h.core, &instances.OperationCreateRequest{Now: 2,
		Operation: instances.Operation{ID: "delete", InstanceID: "i1", Kind: instances.OpDelete}})
	require.NoError(t, err)
	h.core.Drive(nil)
	require.NoError(t, h.client.NewKeeper().Round(t.Context(), h.core))
	require.Empty(t, h.server.Ports())
}

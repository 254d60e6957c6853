package compute_test

import (
	"context"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/coretest"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/external/neutron"
	"github.com/kilonova-cloud/kilonova/server/external/neutron/neutrontest"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// neutronWorld is a Compute service with an external Neutron.
type neutronWorld struct {
	t *testing.T
	*compute.Service
	core   *coretest.Core
	server *neutrontest.Server
	client *neutron.Client
	keeper *neutron.Keeper
	alice  policy.Caller
	net    string
}

func newNeutronWorld(t *testing.T) *neutronWorld {
	_, core := newService(t)
	w := &neutronWorld{t: t, core: core, server: neutrontest.New(t), alice: member}
	w.client = w.server.Client()
	w.keeper = w.client.NewKeeper()
	w.Service = compute.New(core, compute.Options{}, compute.NeutronNetworks(core, w.client, compute.Services{}))
	w.alice.Token = policy.NewSecret("of-alice")
	w.net = w.server.AddNetwork("net", "p1")
	return w
}

// create creates instances with an interface for each request.
func (w *neutronWorld) create(count int64, requests ...compute.NetworkRequest) ([]structs.InstanceID, error) {
	s := spec
	s.MaxCount, s.Networks = count, requests
	created, err := w.Create(w.t.Context(), w.alice, s)
	if err != nil {
		return nil, err
	}
	w.core.Drive(nil)
	return created.IDs, nil
}

// settle runs a round of the leader's duty.
func (w *neutronWorld) settle() {
	w.t.Helper()
	require.NoError(w.t, w.keeper.Round(w.t.Context(), w.core))
	require.Empty(w.t, slices.Collect(networks.UnsettledExternalDevices(w.core.Stale())))
}

func TestInstancesGetPortsOfNeutron(t *testing.T) {
	t.Parallel()
	w := newNeutronWorld(t)
	given := w.server.Add("ports", neutrontest.Object{"network_id": w.net, "tenant_id": "p1"})
	ids, err := w.create(1, compute.NetworkRequest{NetworkID: w.net, Tag: "a"},
		compute.NetworkRequest{PortID: given, Tag: "b"})
	require.NoError(t, err)
	require.Equal(t, []string{"of-alice"}, w.server.Tokens(), "Neutron must see who creates a port")
	list := compute.InterfacesOf(w.core.Stale(), ids[0])
	require.Len(t, list, 2)
	require.Equal(t, [3]string{"net", "a", "b"}, [3]string{list[0].Network, list[0].Tag, list[1].Tag})
	require.Equal(t, given, list[1].PortID)
	require.Equal(t, string(ids[0]), w.server.Get("ports", list[0].PortID)["device_id"])
	_, err = w.create(1, compute.NetworkRequest{PortID: given})
	require.Equal(t, structs.KindConflict, structs.KindOf(err), "the port is not bound yet, but it is in use")

	require.NoError(t, w.Delete(t.Context(), w.alice, ids[0]))
	w.core.Drive(nil)
	w.settle()
	require.Equal(t, map[string]string{given: ""}, w.server.Ports())
}

func TestPortsOfRefusedInstancesAreDeleted(t *testing.T) {
	t.Parallel()
	w := newNeutronWorld(t)
	ids, err := w.create(8, compute.NetworkRequest{NetworkID: w.net})
	require.NoError(t, err)
	require.Len(t, ids, 8)
	w.server.Quota = 12
	// the quotas allow two more instances and four more ports
	ids, err = w.create(3, compute.NetworkRequest{NetworkID: w.net})
	require.NoError(t, err)
	require.Len(t, ids, 2)
	w.settle()
	require.Len(t, w.server.Ports(), 10)

	for _, ins := range slices.Collect(instances.AllInstances(w.core.Stale()))[:5] {
		require.NoError(t, w.Delete(t.Context(), w.alice, ins.ID))
	}
	w.core.Drive(nil)
	w.settle()
	w.server.Quota = 7
	ids, err = w.create(4, compute.NetworkRequest{NetworkID: w.net})
	require.NoError(t, err)
	require.Len(t, ids, 2, "Neutron allows two ports")
	_, err = w.create(1, compute.NetworkRequest{NetworkID: w.net})
	require.Equal(t, structs.KindQuota, structs.KindOf(err))
	require.ErrorContains(t, err, "Maximum number of ports exceeded")
	w.settle()
	require.Len(t, w.server.Ports(), 7)
}

func TestNetworksThatCannotBeUsed(t *testing.T) {
	t.Parallel()
	w := newNeutronWorld(t)
	external := w.server.AddNetwork("outside", "p2")
	w.server.Change("networks", external, neutrontest.Object{"router:external": true})
	foreign := w.server.Add("ports", neutrontest.Object{"network_id": w.net, "tenant_id": "p2"})
	for name, c := range map[string]struct {
		request compute.NetworkRequest
		kind    structs.Kind
	}{
		"unknown network": {compute.NetworkRequest{NetworkID: spec.ImageID}, structs.KindInvalid},
		"external":        {compute.NetworkRequest{NetworkID: external}, structs.KindForbidden},
		"foreign port":    {compute.NetworkRequest{PortID: foreign}, structs.KindInvalid},
		"unknown port":    {compute.NetworkRequest{PortID: spec.ImageID}, structs.KindInvalid},
		"no address":      {compute.NetworkRequest{NetworkID: w.net, FixedIP: "first"}, structs.KindInvalid},
	} {
		_, err := w.create(1, c.request)
		require.Equal(t, c.kind, structs.KindOf(err), "%s: %v", name, err)
	}
	require.Zero(t, count(w.core))
}

func TestAttachAndDetachPortsOfNeutron(t *testing.T) {
	t.Parallel()
	w := newNeutronWorld(t)
	ids, err := w.create(1)
	require.NoError(t, err)
	_, ins, err := w.Instance(t.Context(), w.alice, compute.RuleStop, ids[0])
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	driven := make(chan struct{})
	sub, _ := w.core.Changes().Subscribe(w.core.Stale().Index())
	go func() {
		defer close(driven)
		for {
			if _, _, err := sub.Next(ctx); err != nil {
				return
			}
			w.core.Drive(nil)
		}
	}()
	made, err := w.AttachInterface(t.Context(), w.alice, ins.ID, compute.InterfaceSpec{NetworkID: w.net, Tag: "x"})
	cancel()
	<-driven
	require.NoError(t, err)
	require.Equal(t, [2]string{w.net, "x"}, [2]string{made.NetworkID, made.Tag})
	w.settle()

	_, err = w.client.Bind(t.Context(), w.core, ins, &instances.Host{Name: "host-1"}, &instances.BindPortsRequest{})
	require.NoError(t, err)
	w.server.Add("security-groups", neutrontest.Object{"name": "web", "tenant_id": "p1"})
	require.NoError(t, w.Interfaces.AddSecurityGroup(t.Context(), w.alice, ins, "web"))
	require.Equal(t, []string{"web"}, networks.DeviceGroupNames(w.core.Stale(), ins.ID, nil))
	require.NoError(t, w.DetachInterface(t.Context(), w.alice, ins.ID, made.PortID))
	w.core.Drive(nil)
	w.settle()
	require.Empty(t, w.server.Ports())
	require.Equal(t, structs.KindNotFound, structs.KindOf(w.DetachInterface(t.Context(), w.alice, ins.ID, made.PortID)))
}

func TestPortsOfNeutronOutlastADeleteOnADownHost(t *testing.T) {
	t.Parallel()
	w, ctx := newNeutronWorld(t), t.Context()
	ids, err := w.create(1, compute.NetworkRequest{NetworkID: w.net})
	require.NoError(t, err)
	h := instances.HostByName(w.core.Stale(), "host-1")
	_, err = commands.HostStatus.Propose(ctx, w.core, &instances.HostStatusRequest{
		Changes: []instances.HostStatusChange{{HostID: h.ID, Epoch: h.Epoch, Status: instances.HostDown}}})
	require.NoError(t, err)
	require.NoError(t, w.Delete(ctx, w.alice, ids[0]))
	require.NoError(t, w.keeper.Round(ctx, w.core))
	require.Len(t, w.server.Ports(), 1)
	_, err = commands.HostFence.Propose(ctx, w.core, &instances.HostFenceRequest{HostID: h.ID})
	require.NoError(t, err)
	w.settle()
	require.Empty(t, w.server.Ports())
}

func TestFailedBuildReleasesPortsOfNeutron(t *testing.T) {
	t.Parallel()
	w, s := newNeutronWorld(t), spec
	s.Networks = []compute.NetworkRequest{{NetworkID: w.net}}
	_, err := w.Create(t.Context(), w.alice, s)
	require.NoError(t, err)
	w.core.Drive(func(op *instances.Operation) string {
		return map[instances.StepName]string{instances.StepSpawn: "refused"}[op.Step]
	})
	w.settle()
	require.Empty(t, w.server.Ports())
}

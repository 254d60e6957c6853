package job

import (
	"errors"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/external/cinder/cindertest"
	"github.com/kilonova-cloud/kilonova/server/external/neutron"
	"github.com/kilonova-cloud/kilonova/server/external/neutron/neutrontest"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// Renew returns the token that cindertest takes for the project.
func (c *cloud) Renew(t *policy.Token, _ time.Duration) (string, error) {
	if !t.Confined {
		return "", errors.New("an external service would get all roles of the user")
	}
	return string(t.ProjectID), nil
}

// The services are real servers, so this test has no bubble.
func TestSlotsInAnExternalNeutronAndCinder(t *testing.T) {
	t.Parallel()
	c, n, storage := newCloud(t), neutrontest.New(t), cindertest.New(t)
	c.stop()
	n.AddNetwork("private", "p")
	n.AddNetwork("public", "other")
	n.Add("security-groups", neutrontest.Object{"id": "d", "name": "default", "tenant_id": "p"})
	n.Add("security-groups", neutrontest.Object{"id": "w", "name": "web", "tenant_id": "p"})
	o := Options{Neutron: n.Client(), Cinder: storage.Client(time.Now), Tokens: c, Issuer: c}
	o.Compute = compute.New(c.core, compute.Options{}, compute.CinderVolumes(c.core, o.Cinder, c.Compute.Images,
		compute.NeutronNetworks(c.core, o.Neutron, compute.Services{})))
	c.Service = New(c.core, o)
	c.lead()
	defer func() { c.stop() }()
	ports, disks, user := o.Neutron.NewKeeper(), o.Cinder.NewKeeper(c.core), alice
	user.Token = policy.NewSecret("p")
	await := func(err error, done func() bool) {
		t.Helper()
		require.NoError(t, err)
		require.Eventually(t, func() bool {
			c.core.Drive(nil)
			disks.Round(c.ctx)
			return ports.Round(c.ctx, c.core) == nil && done()
		}, time.Minute, 10*time.Millisecond)
	}
	settled := func() bool { return Status(c.core.Stale(), c.job()) == api.JobAvailable }
	floating := func() int {
		return len(networks.ExternalPorts(c.core.Stale(), c.slots()[0].InstanceID)[0].FloatingIPs)
	}

	spec := withVolume(2)
	await(c.submit(user, spec), settled)
	first, disk, old := slices.Sorted(maps.Keys(n.Ports())), c.slots()[0].Volume("data"), c.instance(0).ID
	require.Len(t, first, 2)
	require.Equal(t, []string{"p", "p"}, n.Tokens())

	g := &spec.Groups[0]
	g.ConfigDrive, g.Networks[0].SecurityGroups, g.Volumes[0].Size = true, []string{"web"}, 3
	await(c.submit(user, spec), settled)
	c.requireDeployed(2, 2)
	require.NotEqual(t, old, c.instance(0).ID)
	require.Equal(t, first, slices.Sorted(maps.Keys(n.Ports())))
	require.Equal(t, []any{"w"}, n.Get("ports", first[0])["security_groups"])
	require.Equal(t, int64(3), volumes.DiskOf(c.core.Stale(), c.instance(0).ID, disk).Volume(c.core.Stale()).SizeGiB)

	g.Networks[0].SecurityGroups, g.Networks[0].FloatingIP = nil, "public"
	await(c.submit(user, spec), settled)
	require.Equal(t, []any{"d"}, n.Get("ports", first[0])["security_groups"])
	require.Equal(t, 1, floating())
	g.Networks[0].FloatingIP = ""
	await(c.submit(user, spec), settled)
	require.Zero(t, floating())

	old = c.instance(1).ID
	stays := func(reason string) func() bool {
		return func() bool { return strings.Contains(c.slots()[1].Reason, reason) && c.instance(1).ID == old }
	}
	g.Volumes = append(g.Volumes, api.VolumeSpec{Name: "log", Size: 1, Type: "slow"})
	await(c.submit(user, spec), stays("Volume type slow"))
	g.Volumes = g.Volumes[:1]
	await(c.submit(user, spec), settled)
	require.NoError(t, neutron.Delete[neutron.SecurityGroup](c.ctx, o.Neutron.As("p"), "d"))
	await(c.Restart(c.ctx, user, "shop", api.RestartRequest{Slot: "shop-web-1", Replace: true}), stays("not be found"))
	require.Len(t, c.warnings(), 1)

	g.Checks = []api.CheckSpec{{Name: "ready", Port: 80}}
	require.Contains(t, c.mistakes(user, spec)[0], "external Neutron")
	await(c.Scale(c.ctx, user, "shop", "", 1), func() bool { return c.slots()[1].State == jobs.SlotStopped })
	require.Len(t, n.Ports(), 1)
	require.Len(t, storage.Summary(), 2)
	await(c.Stop(c.ctx, user, "shop", api.StopOptions{Purge: true, Volumes: true}), func() bool {
		return c.job() == nil
	})
	require.Empty(t, n.Ports())
	require.Empty(t, storage.Summary())
	n.Add("security-groups", neutrontest.Object{"id": "d", "name": "default", "tenant_id": "p"})

	await(c.submit(user, batchOf(1, api.BatchSpec{})), func() bool { return c.slots()[0].State == available })
	c.report(c.instance(0), instances.InstanceSync{Power: instances.PowerShutdown})
	await(nil, func() bool { return c.runs()[0].Status == jobs.RunComplete })
	require.Empty(t, n.Ports())
}

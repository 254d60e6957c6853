package job

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

func (c *cloud) plan(caller policy.Caller, spec *api.JobSpec) *api.JobPlan {
	before := c.core.Stale().Index()
	p, err := c.Plan(c.ctx, caller, spec)
	require.NoError(c.t, err)
	require.Equal(c.t, before, c.core.Stale().Index(), "a plan writes nothing")
	return p
}

func TestPlanNamesChangesAndThePeak(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		spec := checked(4, "0", "2")
		p := c.plan(alice, spec)
		require.Equal(t, []api.JobChange{{Group: "web", New: "web", Class: "none"}}, p.Changes)
		require.Equal(t, []api.GroupPlan{{Name: "web", Create: 4}}, p.Groups)
		require.NotEmpty(t, c.plan(root, spec).Groups[0].Hosts)
		c.settle(spec)
		require.False(t, c.plan(alice, spec).Changed)

		g := &spec.Groups[0]
		g.Image, g.UserData, g.Metadata, g.Checks[0].Port = "next", "secret", map[string]string{"name": "x"}, 81
		p = c.plan(alice, spec)
		require.Equal(t, `[{web check "ready".port 80 81 none } {web image disk next rebuild } `+
			"{web metadata.name  x in-place } {web user_data  sha256:2bb80d537b1da3e3 rebuild +secret\n}]",
			fmt.Sprint(p.Changes))
		require.Equal(t, []api.GroupPlan{{Name: "web", Rebuild: 4, Extra: 2}}, p.Groups)
		require.Equal(t, []any{true, int64(6), int64(10)}, []any{p.Fits, p.PeakInstances, p.InstanceQuota})

		c.setQuota(map[string]int64{"instances": 5})
		p = c.plan(alice, spec)
		require.False(t, p.Fits)
		require.Contains(t, p.QuotaError, "Quota exceeded for instances")
		text, err := json.Marshal(p)
		require.NoError(t, err)
		require.NotContains(t, string(text), "host-")
	})
}

func TestWhatAPlanPlacesIsCreated(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		c.setQuota(map[string]int64{"ram": -1})
		propose(c, instances.FlavorCreate, &instances.FlavorCreateRequest{Flavor: instances.Flavor{ID: "whole",
			Name: "whole", VCPUs: 1, MemoryMiB: 7 << 20, RootGiB: 1, Public: true}})
		spec := withVolume(3)
		spec.Groups[0].Flavor = "whole"
		p := c.plan(root, spec)
		require.Equal(t, []any{false, 1, map[string]int{"host-0": 1, "host-1": 1}},
			[]any{p.Fits, p.Groups[0].Unplaced, p.Groups[0].Hosts})
		c.run(spec)
		c.requireStates(available, available, jobs.SlotBlocked)

		spec.Groups[0].Count, spec.Groups[0].ConfigDrive = new(2), true
		p = c.plan(alice, spec)
		require.True(t, p.Fits, "a replacement has the room of the old instance: %+v", p.Groups)
		c.settle(spec)
		c.requireDeployed(2, 2)
	})
}

func TestCheckIndexPinsTheJobAndItsImage(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		spec := shopOf(1)
		run := func(index string) error {
			_, err := c.Run(c.ctx, alice, spec, index)
			c.pass(time.Minute)
			return err
		}
		require.NoError(t, run("0"))
		require.Equal(t, structs.KindConflict, structs.KindOf(run("0")))
		spec.Groups[0].Image = "next"
		index := c.plan(alice, spec).CheckIndex
		require.NoError(t, c.Scale(c.ctx, alice, "shop", "", 2))
		require.Equal(t, structs.KindConflict, structs.KindOf(run(index)))

		index = c.plan(alice, spec).CheckIndex
		old := *images.GetImage(c.core.Stale(), nextID)
		newer := old
		old.Name, newer.ID = "old", "70a599e0-31e7-49b7-b260-868f441e0009"
		c.core.Write(func(tx *state.Txn) { images.PutImage(tx, &old); images.PutImage(tx, &newer) })
		require.Equal(t, structs.KindConflict, structs.KindOf(run(index)))

		index = c.plan(alice, spec).CheckIndex
		c.crash(c.instance(0))
		c.pass(time.Minute)
		require.NoError(t, run(index), "a repair is no change of the job")
	})
}

func TestPlanAgreesWithTheRun(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		spec := checked(2, "1", "1")
		g := &spec.Groups[0]
		g.Spreads = []api.SpreadSpec{{Attribute: "host", Max: 1}}
		c.settle(spec)
		g.Image, g.Update.Canary = "next", 1
		require.False(t, c.plan(alice, spec).Fits, "a canary needs its extra slot")
		g.Update.Canary = 0
		require.True(t, c.plan(alice, spec).Fits)
		c.settle(spec)
		c.requireDeployed(2, 2)

		g.Flavor = "m1.large"
		require.Equal(t, 2, c.plan(alice, spec).Groups[0].Replace, "no host is left for a resize")

		g.Budget, g.Volumes = nil, []api.VolumeSpec{{Name: "a", Size: 1}, {Name: "b", Size: 1}}
		c.settle(spec)
		slices.Reverse(g.Volumes)
		changes := c.plan(alice, spec).Changes
		require.Equal(t, []string{"none", "none"}, []string{changes[0].Class, changes[1].Class})
	})
}

func TestFloatingIPFollowsANewPort(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		c.addPublic()
		spec := checked(1, "1", "0")
		n := &spec.Groups[0].Networks[0]
		n.FloatingIP = "public"
		c.settle(spec)
		addresses := c.floatingIPs()
		n.Addresses = []string{"10.0.0.50"}
		require.Empty(t, c.plan(alice, spec).Groups[0].Losses)
		c.settle(spec)
		require.Equal(t, addresses, c.floatingIPs())

		own, first := networks.Resource{ProjectID: "p", Name: "island"}, c.instance(0).ID
		propose(c, networks.NetworkCreate, &networks.NetworkCreateRequest{Networks: []networks.Network{
			{Resource: own, ID: nextID, Type: networks.TypeVXLAN, MTU: 1450}}})
		at := netip.MustParseAddr
		propose(c, networks.SubnetCreate, &networks.SubnetCreateRequest{Subnets: []networks.Subnet{
			{Resource: own, ID: "island", NetworkID: nextID, CIDR: netip.MustParsePrefix("10.8.0.0/24"),
				Pools: []networks.AddressRange{{First: at("10.8.0.2"), Last: at("10.8.0.9")}}}}})
		n.Name, n.Addresses = "island", nil
		require.Contains(t, c.plan(alice, spec).Groups[0].Reason, "not reachable")
		c.run(spec)
		c.pass(time.Minute)
		c.requireUntouched(0, first)
		n.FloatingIP = ""
		require.Equal(t, []string{"shop-web-0: a floating IP is released with its port"},
			c.plan(alice, spec).Groups[0].Losses)
	})
}

func TestRebuildNeedsTheArchitectureOfItsHost(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		spec := shopOf(1)
		c.settle(spec)
		c.core.Write(func(tx *state.Txn) {
			img, h := *images.GetImage(tx, nextID), instances.GetHost(tx, c.instance(0).HostID).Copy()
			img.Properties, h.Architectures = map[string]string{"hw_architecture": "aarch64"}, []string{"x86_64"}
			images.PutImage(tx, &img)
			instances.PutHost(tx, h)
		})
		spec.Groups[0].Image = "next"
		require.False(t, c.plan(alice, spec).Fits)
	})
}

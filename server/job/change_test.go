package job

import (
	"errors"
	"fmt"
	"strings"
	"testing"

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

// mistakes submits a spec that must be refused without a change, and returns its problems.
func (c *cloud) mistakes(caller policy.Caller, spec *api.JobSpec) (lines []string) {
	before := c.core.Stale().Index()
	err := c.submit(caller, spec)
	require.Equal(c.t, before, c.core.Stale().Index())
	problems, _ := errors.AsType[Problems](err)
	require.True(c.t, structs.IsKind(err, structs.KindInvalid), err)
	for _, p := range problems {
		lines = append(lines, p.Path+" "+p.Message)
	}
	return lines
}

func TestAllMistakesComeAtOnce(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		spec := shopOf(-1)
		g := &spec.Groups[0]
		g.Flavor, g.Image, g.Key, g.Tags = "m1.smal", "", "none", []string{"a,b"}
		g.Networks = append(g.Networks, api.NetworkSpec{Name: "other", SecurityGroups: []string{"web"}})
		g.Repair = &api.RepairSpec{Delay: "15"}
		require.ElementsMatch(t, []string{
			`/groups/0/count group "web": invalid count -1 (want 0 to 10000: a job has at most 10000 slots)`,
			`/groups/0/flavor group "web": flavor "m1.smal" not found. Did you mean "m1.small"?`,
			`/groups/0/image group "web": missing image`,
			`/groups/0/key group "web": key pair "none" not found.`,
			`/groups/0/tags group "web": invalid tag "a,b" (want 1 to 60 characters without , and /)`,
			`/groups/0/networks/1/name group "web": network "other" not found.`,
			`/groups/0/networks/1/security_groups group "web": security group "web" not found.`,
			`/groups/0/repair/delay group "web": invalid delay "15" (want a duration from "1s" to "24h")`,
		}, c.mistakes(alice, spec))
	})
}

func TestLimits(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		for want, change := range map[string]func(*api.JobSpec){
			"invalid job name":    func(s *api.JobSpec) { s.Name = strings.Repeat("a", 31) },
			"invalid type":        func(s *api.JobSpec) { s.Type = "system" },
			"has 0 groups":        func(s *api.JobSpec) { s.Groups = nil },
			"has 33 groups":       func(s *api.JobSpec) { s.Groups = make([]api.GroupSpec, 33) },
			"another group":       func(s *api.JobSpec) { s.Groups = append(s.Groups, s.Groups[0]) },
			"at most 10000":       func(s *api.JobSpec) { s.Groups[0].Count = new(10_001) },
			"bytes in JSON":       func(s *api.JobSpec) { s.Groups[0].UserData = strings.Repeat("a", MaxBytes) },
			"the user data has":   func(s *api.JobSpec) { s.Groups[0].UserData = strings.Repeat("a", 50_000) },
			"invalid on_partiti":  func(s *api.JobSpec) { s.Groups[0].OnPartition = "move" },
			"0 security groups":   func(s *api.JobSpec) { s.Groups[0].Networks[0].SecurityGroups = []string{} },
			"invalid placeholder": func(s *api.JobSpec) { s.Groups[0].UserData = "{{ slot.name }}" },
			"wait for itself":     func(s *api.JobSpec) { s.Groups[0].After = []string{"web"} },
			"has no group":        func(s *api.JobSpec) { s.Groups[0].After = []string{"db"} },
			"9 check blocks":      func(s *api.JobSpec) { s.Groups[0].Checks = make([]api.CheckSpec, 9) },
			"invalid interval":    func(s *api.JobSpec) { s.Groups[0].Checks = []api.CheckSpec{{Interval: "1s"}} },
			"invalid path":        func(s *api.JobSpec) { s.Groups[0].Checks = []api.CheckSpec{{Path: "/\r\nX: y"}} },
			"both 0":              func(s *api.JobSpec) { s.Groups[0].Budget = &api.BudgetSpec{MaxUnavailable: "0%"} },
			"invalid max_surge":   func(s *api.JobSpec) { s.Groups[0].Budget = &api.BudgetSpec{MaxSurge: "101%"} },
			"is the hash":         func(s *api.JobSpec) { s.Groups[0].UserData = "sha256:2bb80d537b1da3e3" },
			"invalid allow":       func(s *api.JobSpec) { s.Groups[0].Update.Allow = "all" },
			"invalid attribute": func(s *api.JobSpec) {
				s.Groups[0].Spreads = []api.SpreadSpec{{Attribute: "trait"}}
			},
			"is not external":     func(s *api.JobSpec) { s.Groups[0].Networks[0].FloatingIP = "private" },
			"no subnet of":        func(s *api.JobSpec) { s.Groups[0].Networks[0].Addresses = []string{"10.9.0.1"} },
			"has no update block": func(s *api.JobSpec) { s.Type = "batch" },
			"needs type":          func(s *api.JobSpec) { s.Periodic = &api.PeriodicSpec{Cron: "@daily"} },
			"invalid cron":        func(s *api.JobSpec) { s.Periodic = &api.PeriodicSpec{Cron: "TZ=x"} },
			"no day that exists":  func(s *api.JobSpec) { s.Periodic = &api.PeriodicSpec{Cron: "0 0 30 2 *"} },
			"invalid time_zone":   func(s *api.JobSpec) { s.Periodic = &api.PeriodicSpec{TimeZone: "../etc"} },
			"has no extra slots": func(s *api.JobSpec) {
				s.Groups[0].Volumes, s.Groups[0].Budget = []api.VolumeSpec{{}}, &api.BudgetSpec{MaxSurge: "1"}
			},
			"Instance group": func(s *api.JobSpec) { s.Groups[0].Hints = map[string]string{"group": "none"} },
		} {
			spec := shopOf(1)
			change(spec)
			require.Contains(t, strings.Join(c.mistakes(alice, spec), "\n"), want)
		}
		for i := range jobs.MaxJobs + 1 {
			spec := shopOf(0)
			spec.Name = fmt.Sprint("job", i)
			require.Equal(t, i == jobs.MaxJobs, structs.IsKind(c.submit(alice, spec), structs.KindQuota))
		}
	})
}

func TestQuotaCountsTheWholeJob(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		require.Equal(t, structs.KindQuota, structs.KindOf(c.submit(alice, shopOf(11))))
		require.Empty(t, c.slots())
		c.run(shopOf(10))
		c.run(shopOf(10))
		require.Equal(t, structs.KindQuota, structs.KindOf(c.Scale(c.ctx, alice, "shop", "", 11)))
		c.setQuota(map[string]int64{"instances": -1, "cores": -1, "ram": -1})
		require.ErrorContains(t, c.Scale(c.ctx, alice, "shop", "", 5000), "ports")
		require.Len(t, c.slots(), 10)

		c.setQuota(map[string]int64{"instances": 11})
		spec := shopOf(10)
		spec.Groups[0].Image, spec.Groups[0].Budget = "next", &api.BudgetSpec{MaxSurge: "2"}
		require.ErrorContains(t, c.submit(alice, spec), "Requested 2", "extra slots count")
		spec.Groups[0].Budget, spec.Groups[0].Volumes = nil, []api.VolumeSpec{{Name: "data", Size: 101}}
		require.ErrorContains(t, c.submit(alice, spec), "gigabytes quota")
		require.Equal(t, uint64(1), c.job().Version)
	})
}

func TestAuthority(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		reader, ruled := alice, alice
		reader.Roles, ruled.Claims = []string{"reader"}, &policy.Token{AccessRules: []policy.AccessRule{{}}}
		for _, caller := range []policy.Caller{reader, ruled} {
			require.Equal(t, structs.KindForbidden, structs.KindOf(c.submit(caller, shopOf(1))))
		}
		spec := shopOf(1)
		spec.Groups[0].Flavor = "private"
		require.Contains(t, c.mistakes(root, spec)[0], "not found", "a job is no administrator")
		caller, err := c.actAs(c.ctx, &jobs.Job{Key: shop, Owner: jobs.Owner{UserID: "root"}})
		require.NoError(t, err)
		require.False(t, caller.IsAdmin())
	})
}

func TestNamesAreResolvedOnce(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		other := images.Image{ID: "70a599e0-31e7-49b7-b260-868f441e0002", Name: "disk", ProjectID: "stranger",
			Status: images.ImageActive, Visibility: "community", Size: 1}
		propose(c, images.ImageUpsert, &images.ImageUpsertRequest{Create: true, Image: other})
		web := networks.SecurityGroup{Resource: networks.Resource{ProjectID: "p"}, ID: "web-id"}
		web.Name = "web"
		propose(c, networks.SecurityGroupCreate, &networks.SecurityGroupCreateRequest{
			Groups: []networks.SecurityGroup{web}})
		spec := shopOf(1)
		spec.Groups[0].OnPartition = "stop"
		spec.Groups[0].Networks = []api.NetworkSpec{{Name: "private", SecurityGroups: []string{"web"}},
			{Name: networkID}}
		c.run(spec)
		require.Equal(t, structs.ImageID(diskID), c.instance(0).ImageID)
		require.True(t, c.instance(0).StopOnPartition)
		ports := c.slots()[0].Ports
		require.Equal(t, []structs.SecurityGroupID{"web-id"}, networks.GetPort(c.core.Stale(), ports[0]).Groups)
		require.NotContains(t, networks.GetPort(c.core.Stale(), ports[1]).Groups, web.ID)

		other.ID, other.Visibility = "70a599e0-31e7-49b7-b260-868f441e0003", "public"
		propose(c, images.ImageUpsert, &images.ImageUpsertRequest{Create: true, Image: other})
		c.run(spec)
		require.Equal(t, uint64(1), jobs.Get(c.core.Stale(), shop).Version)
		spec.Name = "another"
		require.Contains(t, c.mistakes(alice, spec)[0], `2 images have the name "disk"`)
	})
}

func TestInstanceOfAJobCannotBeProtected(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		c.run(shopOf(1))
		for _, rule := range []instances.Lifecycle{instances.NoDelete, instances.NoStop} {
			require.ErrorContains(t, c.Compute.SetLifecycle(c.ctx, root, c.instance(0).ID, 0, rule), "job")
		}
	})
}

func TestNetworkOfAStrangerTakesNoName(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		n := networks.Network{ID: publicID, Type: networks.TypeVXLAN, MTU: 1450,
			Resource: networks.Resource{ProjectID: "stranger", Name: "private"}}
		propose(c, networks.NetworkCreate, &networks.NetworkCreateRequest{Networks: []networks.Network{n}})
		propose(c, networks.ShareCreate, &networks.ShareCreateRequest{Shares: []networks.Share{
			{ID: "share", Type: "network", ObjectID: publicID, Action: networks.AccessShared, Target: "p"}}})
		c.run(shopOf(1))
		require.EqualValues(t, networkID, networks.DevicePorts(c.core.Stale(), string(c.instance(0).ID))[0].NetworkID)
	})
}

func TestGroupOfAStrangerTakesNoName(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		propose(c, networks.SecurityGroupCreate, &networks.SecurityGroupCreateRequest{Groups: []networks.SecurityGroup{
			{ID: publicID, Resource: networks.Resource{ProjectID: "stranger", Name: "db"}}}})
		propose(c, networks.ShareCreate, &networks.ShareCreateRequest{Shares: []networks.Share{
			{ID: "share", Type: "security_group", ObjectID: publicID, Action: networks.AccessShared, Target: "p"}}})
		spec := shopOf(1)
		spec.Groups[0].Networks[0].SecurityGroups = []string{"db"}
		require.ErrorContains(t, c.submit(alice, spec), `"db"`)
		spec.Groups[0].Networks[0].SecurityGroups = []string{publicID}
		c.run(spec)
	})
}

func TestProtectionHoldsInAProjectOfAnExternalKeystone(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		c.settle(shopOf(1))
		ins := c.instance(0).Copy()
		ins.Lifecycle = instances.NoDelete
		c.core.Write(func(tx *state.Txn) { instances.PutInstance(tx, ins) })
		require.False(t, state.Has(c.core.Stale(), "projects", "p"))
		require.Error(t, c.Compute.ForceDelete(c.ctx, alice, ins.ID))
		require.Error(t, c.Compute.ForceDelete(c.ctx, root, ins.ID), "admin")
	})
}

package job

import (
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

func balanced(spec *api.JobSpec) *api.JobSpec {
	spec.Groups[0].Balancers = []api.BalancerSpec{{Name: "www", Port: 80, To: 8080, FloatingIP: "public", Drain: "25s"}}
	return spec
}

func (c *cloud) balancers() []*networks.Balancer {
	return slices.Collect(networks.Balancers(c.core.Stale()))
}

// served returns the names of the slots that get new connections.
func (c *cloud) served() (names []string) {
	pool := &c.balancers()[0].Pools[0]
	for _, m := range pool.Members {
		if m.Rank == pool.TopRank() {
			names = append(names, m.Name)
		}
	}
	return names
}

func (c *cloud) address() string { return Balancers(c.core.Stale(), shop, "web")[0].FloatingAddress }

// requireDrains fails if a guest is changed within its drain, or if no slot is served, until the job has settled.
func (c *cloud) requireDrains(changed func(*jobs.Slot) bool) {
	lastServed, seen := map[string]time.Time{}, map[string]bool{}
	for i := 0; i == 0 || Status(c.core.Stale(), c.job()) == api.JobChanging; i++ {
		require.Less(c.t, i, 2000, "the job does not settle")
		served := c.served()
		require.NotEmpty(c.t, served)
		for _, s := range c.slots() {
			if changed(s) && !seen[s.Name()] {
				seen[s.Name()] = true
				require.Greater(c.t, time.Since(lastServed[s.Name()]), 24*time.Second, s.Name())
			}
			if slices.Contains(served, s.Name()) {
				lastServed[s.Name()] = time.Now()
				require.Equal(c.t, available, s.State)
			} else if lastServed[s.Name()].IsZero() {
				lastServed[s.Name()] = time.Now()
			}
		}
		c.pass(500 * time.Millisecond)
	}
	require.Len(c.t, seen, 2)
}

func TestSlotLeavesItsBalancerBeforeItIsDisrupted(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		c.addPublic()
		spec := balanced(checked(2, "1", "0"))
		spec.Groups[0].Command = api.Command{"serve"}
		c.settle(spec)
		require.Equal(t, []string{"shop-web-0", "shop-web-1"}, slices.Sorted(slices.Values(c.served())))
		require.Equal(t, []networks.Admission{{From: c.balancers()[0].VIP.Address, Port: 8080}},
			networks.GetPort(c.core.Stale(), c.slots()[0].Ports[0]).Member.Admits)
		address := c.address()

		spec.Groups[0].Command = api.Command{"serve", "better"}
		require.NoError(t, c.submit(alice, spec))
		c.requireDrains(func(s *jobs.Slot) bool { return s.GuestVersion(c.core.Stale()).Number == 2 })
		c.requireDeployed(2, 2)

		spec.Groups[0].Image = "next"
		require.NoError(t, c.submit(alice, spec))
		c.requireDrains(func(s *jobs.Slot) bool {
			ins := instances.GetInstance(c.core.Stale(), s.InstanceID)
			return ins.OperationID != "" || ins.ImageID == nextID
		})
		c.requireDeployed(3, 2)
		require.Equal(t, address, c.address())
	})
}

func TestBalancerOutlastsAFailedVersionAndGoesWithItsJob(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		c.addPublic()
		c.settle(balanced(checked(2, "1", "0")))
		address, id := c.address(), c.balancers()[0].ID

		broken := checked(2, "1", "0")
		broken.Groups[0].Metadata = map[string]string{"fake_check": "fail"}
		c.settle(broken)
		c.requireDeployed(3, 2)
		require.Equal(t, address, c.address())
		require.Len(t, c.served(), 2)

		_, err := networks.BalancerDelete.Propose(c.ctx, c.core, &networks.BalancerDeleteRequest{ID: id, Cascade: true})
		require.ErrorContains(t, err, "belongs to job shop")
		propose(c, networks.FloatingIPDelete,
			&networks.FloatingIPDeleteRequest{ID: jobs.FloatingIPOf(c.core.Stale(), c.balancers()[0]).ID})
		require.Contains(t, Balancers(c.core.Stale(), shop, "web")[0].Reason, "run the job")
		plan, err := c.Plan(c.ctx, alice, balanced(checked(2, "1", "0")))
		require.NoError(t, err)
		require.True(t, plan.Changed)
		require.Contains(t, plan.Groups[0].Gains[0], "a floating IP")
		c.settle(balanced(checked(2, "1", "0")))
		address = c.address()
		require.NotEmpty(t, address)
		loose := *jobs.FloatingIPOf(c.core.Stale(), c.balancers()[0])
		loose.PortID, loose.FixedIP = "", netip.Addr{}
		propose(c, networks.FloatingIPUpdate, &networks.FloatingIPUpdateRequest{FloatingIP: loose})
		c.settle(balanced(checked(2, "1", "0")))
		require.Equal(t, address, c.address())

		require.NoError(t, c.Scale(c.ctx, alice, "shop", "", 1))
		c.wait()
		require.Len(t, c.balancers()[0].Pools[0].Members, 1)
		require.Equal(t, structs.KindInvalid, structs.KindOf(c.Scale(c.ctx, alice, "shop", "", 1001)))

		plan, err = c.Plan(c.ctx, alice, checked(1, "1", "0"))
		require.NoError(t, err)
		require.Contains(t, plan.Groups[0].Losses[0], strings.TrimSuffix(address, ":80")+" is deleted")
		c.settle(checked(1, "1", "0"))
		require.Empty(t, c.balancers())
		require.Empty(t, networks.GetPort(c.core.Stale(), c.slots()[0].Ports[0]).Member.Admits)
		c.settle(balanced(checked(1, "1", "0")))
		require.Len(t, c.served(), 1)

		j := *c.job()
		j.Goal = jobs.Purged
		require.NoError(t, c.put(c.ctx, c.job(), &jobs.PutRequest{Job: j}))
		c.pass(time.Minute)
		require.Empty(t, c.balancers())
		require.Empty(t, slices.Collect(networks.FloatingIPs(c.core.Stale())))
	})
}

func TestJobWithAnImpossibleBalancerIsRefused(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		c.addPublic()
		for want, change := range map[string]func(*api.GroupSpec){
			"missing port":         func(g *api.GroupSpec) { g.Balancers[0].Port = 0 },
			"invalid protocol":     func(g *api.GroupSpec) { g.Balancers[0].Protocol = "udp" },
			"invalid drain":        func(g *api.GroupSpec) { g.Balancers[0].Drain = "1s" },
			"than the drain":       func(g *api.GroupSpec) { g.Update = &api.UpdateSpec{ProgressDeadline: "20s"} },
			"needs a network":      func(g *api.GroupSpec) { g.Networks = nil },
			"xternal network":      func(g *api.GroupSpec) { g.Balancers[0].FloatingIP = "private" },
			"at most 1000 members": func(g *api.GroupSpec) { g.Count = new(1001) },
			"of the group has port": func(g *api.GroupSpec) {
				g.Balancers = append(g.Balancers, api.BalancerSpec{Name: "b", Port: 80})
			},
		} {
			spec := balanced(shopOf(1))
			change(&spec.Groups[0])
			require.ErrorContains(t, c.submit(alice, spec), want)
		}
		propose(c, networks.QuotaSet,
			&networks.QuotaSetRequest{ProjectID: "p", Limits: map[string]int64{"floatingip": 0}})
		require.Equal(t, structs.KindQuota, structs.KindOf(c.submit(alice, balanced(shopOf(1)))))
		plan, err := c.Plan(c.ctx, alice, balanced(shopOf(1)))
		require.NoError(t, err)
		require.False(t, plan.Fits)
		require.Nil(t, c.job())
		require.Empty(t, c.balancers())
	})
}

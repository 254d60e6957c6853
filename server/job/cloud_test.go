package job

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/coretest"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes/volumestest"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/image"
	"github.com/kilonova-cloud/kilonova/server/network"
	"github.com/kilonova-cloud/kilonova/server/policy"
	"github.com/kilonova-cloud/kilonova/server/volume"
)

var (
	alice = policy.Caller{Authenticated: true, UserID: "alice", ProjectID: "p", Roles: []string{"member", "reader"}}
	bob   = policy.Caller{Authenticated: true, UserID: "bob", ProjectID: "p", Roles: []string{"member", "reader"}}
	root  = policy.Caller{Authenticated: true, UserID: "root", ProjectID: "p",
		Roles: []string{"admin", "member", "reader"}}
	shop = jobs.Key{ProjectID: "p", Job: "shop"}
)

const (
	diskID    = "70a599e0-31e7-49b7-b260-868f441e862b"
	nextID    = "70a599e0-31e7-49b7-b260-868f441e862c"
	networkID = "5d2cbb7e-1c0e-4a52-9a54-1f6d0c7a0001"
	publicID  = "5d2cbb7e-1c0e-4a52-9a54-1f6d0c7a0002"
	addresses = 20 // for instances
)

// cloud runs the keeper on an in-process core with two hosts. It needs a bubble of synctest.
type cloud struct {
	*Service
	t    require.TestingT
	ctx  context.Context
	core *coretest.Core
	stop func()
	fail func(*instances.Operation) string // the error of a host's step
	// sick has the instances whose checks fail, beside those with the metadata fake_check=fail.
	sick map[structs.InstanceID]bool

	mu sync.Mutex
	// around, if set, makes the commits of the keeper.
	around func(typ fsm.Type, commit func() error) error
	users  map[structs.UserID]policy.Caller
}

func inCloud(t *testing.T, test func(*testing.T, *cloud)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCloud(t)
		defer func() { c.stop() }()
		test(t, c)
	})
}

func newCloud(t require.TestingT) *cloud {
	c := &cloud{t: t, ctx: context.Background(), core: coretest.New(), sick: map[structs.InstanceID]bool{},
		users: map[structs.UserID]policy.Caller{"alice": alice, "bob": bob, "root": root}}
	for i := range 2 {
		h := c.core.AddHost(fmt.Sprint("host-", i))
		propose(c, networks.AgentRegister, &networks.AgentRegisterRequest{Agent: networks.Agent{HostID: h.ID,
			Host: h.Name, Tunnel: netip.AddrFrom4([4]byte{192, 0, 2, byte(i + 1)})}})
		require.NoError(t, c.stores().AddStore(h.ID))
	}
	for _, f := range []instances.Flavor{{ID: "1", Name: "m1.small", VCPUs: 1, Public: true},
		{ID: "4", Name: "m1.large", VCPUs: 2, RootGiB: 2, Public: true},
		{ID: "2", Name: "huge", VCPUs: 1, MemoryMiB: 1 << 40, Public: true}, {ID: "3", Name: "private", VCPUs: 1}} {
		f.MemoryMiB, f.RootGiB = max(f.MemoryMiB, 64), max(f.RootGiB, 1)
		propose(c, instances.FlavorCreate, &instances.FlavorCreateRequest{Flavor: f})
	}
	for id, name := range map[structs.ImageID]string{diskID: "disk", nextID: "next"} {
		propose(c, images.ImageUpsert, &images.ImageUpsertRequest{Create: true, Image: images.Image{ID: id,
			Name: name, Status: images.ImageActive, Visibility: "public", Size: 1, SHA512: "sum", DiskFormat: "raw"}})
	}
	own, at := networks.Resource{ProjectID: "p"}, netip.MustParseAddr
	n := networks.Network{Resource: own, ID: networkID, Type: networks.TypeVXLAN, MTU: 1450}
	n.Name = "private"
	propose(c, networks.NetworkCreate, &networks.NetworkCreateRequest{Networks: []networks.Network{n}})
	propose(c, networks.SubnetCreate, &networks.SubnetCreateRequest{Subnets: []networks.Subnet{{Resource: own, ID: "s",
		NetworkID: networkID, CIDR: netip.MustParsePrefix("10.0.0.0/16"), Gateway: at("10.0.0.1"),
		Pools: []networks.AddressRange{{First: at("10.0.0.2"), Last: at("10.0.0.22")}}}}})
	core := watchedCore{c.core, c}
	nets, pictures := network.New(core, network.Options{}), image.New(core, image.Options{})
	storage := volume.New(core, volume.Options{Images: compute.ClusterImages(pictures)})
	computing := compute.New(core, compute.Options{ReclaimAfter: time.Hour},
		compute.ClusterVolumes(core, storage, compute.ClusterNetworks(core, nets, compute.Services{})))
	c.Service = New(core, Options{Compute: computing, Network: nets, Volumes: storage, Tokens: c})
	c.lead()
	return c
}

// addPublic connects the private network to the external network "public".
func (c *cloud) addPublic() {
	own, at := networks.Resource{ProjectID: "p"}, netip.MustParseAddr
	n := networks.Network{Resource: own, ID: publicID, Type: networks.TypeVXLAN, MTU: 1450, External: true}
	n.Name = "public"
	propose(c, networks.NetworkCreate, &networks.NetworkCreateRequest{Networks: []networks.Network{n}})
	propose(c, networks.SubnetCreate, &networks.SubnetCreateRequest{Subnets: []networks.Subnet{{Resource: own,
		ID:        "ext",
		NetworkID: publicID, CIDR: netip.MustParsePrefix("203.0.113.0/24"), Gateway: at("203.0.113.1"), NoDHCP: true,
		Pools: []networks.AddressRange{{First: at("203.0.113.2"), Last: at("203.0.113.99")}}}}})
	propose(c, networks.RouterCreate, &networks.RouterCreateRequest{Routers: []networks.RouterSpec{
		{Router: networks.Router{Resource: own, ID: "r", ExternalID: publicID}}}})
	propose(c, networks.RouterInterfaceAdd,
		&networks.RouterInterfaceRequest{RouterID: "r", SubnetID: "s"})
}

func (c *cloud) stores() volumestest.Hosts {
	return volumestest.Hosts{Proposer: c.core, State: c.core.Stale}
}

type ofKeeper struct{}

// watchedCore lets a test see and interrupt the commits of the keeper, which it makes one at a time.
type watchedCore struct {
	*coretest.Core
	c *cloud
}

func (w watchedCore) Propose(ctx context.Context, typ fsm.Type, body []byte) (index uint64, value any, err error) {
	commit := func() error {
		index, value, err = w.Core.Propose(ctx, typ, body)
		return err
	}
	w.c.mu.Lock()
	defer w.c.mu.Unlock()
	if ctx.Value(ofKeeper{}) != nil && w.c.around != nil {
		err = w.c.around(typ, commit)
	} else {
		_ = commit()
	}
	return index, value, err
}

func propose[Req, Resp any](c *cloud, command fsm.Command[Req, Resp], r *Req) {
	_, err := command.Propose(c.ctx, c.core, r)
	require.NoError(c.t, err)
}

// lead starts a keeper, as a new leader does.
func (c *cloud) lead() {
	ctx, cancel := context.WithCancel(context.WithValue(c.ctx, ofKeeper{}, true))
	var wg sync.WaitGroup
	wg.Go(func() { c.Keep(ctx, watchedCore{c.core, c}, hclog.NewNullLogger()) })
	c.stop = func() { cancel(); wg.Wait() }
}

func (c *cloud) Recheck(t *policy.Token) (*policy.Token, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if user, ok := c.users[t.UserID]; ok {
		return &policy.Token{UserID: t.UserID, ProjectID: t.ProjectID, Roles: user.Roles}, nil
	}
	return nil, errors.New("no such user")
}

// pass lets time pass, in which hosts complete their steps.
func (c *cloud) pass(d time.Duration) {
	for end, step := time.Now().Add(d), pace; time.Now().Before(end); step = min(step+step/2, max(d/50, pace)) {
		time.Sleep(step) // in a bubble
		synctest.Wait()
		require.NoError(c.t, c.stores().Finish())
		c.core.Drive(c.fail)
		c.runChecks()
	}
	synctest.Wait()
}

// runChecks reports as hosts do: from what the ports tell them.
func (c *cloud) runChecks() {
	rd := c.core.Stale()
	for p := range networks.Ports(rd) {
		ins, m := instances.GetInstance(rd, structs.InstanceID(p.DeviceID)), p.Member
		if m == nil || m.Checks == nil || ins.Power != instances.PowerRunning {
			continue
		}
		h, report := instances.GetHost(rd, ins.HostID), commands.HealthReport{InstanceID: ins.ID, Boot: m.Boot}
		want := networks.Passing
		if m.Checks[0].Program != "" {
			command := jobs.SlotOf(rd, ins.ID).Spec(rd).Program.Command
			if slices.Contains(command, "silent") {
				continue
			}
			if slices.Contains(command, "false") {
				want, report.Failure = networks.Failing, "its command has exited with code 1"
			}
		} else if c.sick[ins.ID] || ins.Metadata["fake_check"] == "fail" || m.Checks[0].Port != 80 {
			want, report.Failure = networks.Failing, "check ready: connection refused"
		}
		if want != m.Verdict && h.Status != instances.HostDown {
			propose(c, commands.JobHealth, &commands.HealthRequest{HostID: h.ID, Epoch: h.Epoch,
				Reports: []commands.HealthReport{report}})
		}
	}
}

func shopOf(count int) *api.JobSpec {
	return &api.JobSpec{Name: "shop", Groups: []api.GroupSpec{{Name: "web", Count: &count, Flavor: "m1.small",
		Image: "disk", Networks: []api.NetworkSpec{{Name: "private"}}, Update: &api.UpdateSpec{MinHealthyTime: "0s"}}}}
}

// submit is Run without a check index.
func (c *cloud) submit(caller policy.Caller, spec *api.JobSpec) error {
	_, err := c.Run(c.ctx, caller, spec, "")
	return err
}

func (c *cloud) job() *jobs.Job { return jobs.Get(c.core.Stale(), shop) }

func (c *cloud) deployment() *jobs.Deployment { return jobs.CurrentDeployment(c.core.Stale(), c.job()) }

func (c *cloud) run(spec *api.JobSpec) {
	require.NoError(c.t, c.submit(alice, spec))
	c.pass(time.Second)
}

func (c *cloud) slots() []*jobs.Slot { return slices.Collect(jobs.Slots(c.core.Stale(), shop)) }

func (c *cloud) requireStates(want ...jobs.SlotState) {
	var got []jobs.SlotState
	var reasons []string
	for _, s := range c.slots() {
		got, reasons = append(got, s.State), append(reasons, s.Reason)
	}
	require.Equal(c.t, want, got, "%q", reasons)
}

func (c *cloud) instance(index int) *instances.Instance {
	return instances.GetInstance(c.core.Stale(), c.slots()[index].InstanceID)
}

func (c *cloud) live() int { return len(slices.Collect(instances.AllInstances(c.core.Stale()))) }

func (c *cloud) ports() (ids []structs.PortID) {
	for p := range networks.Ports(c.core.Stale()) {
		if !strings.HasPrefix(p.DeviceOwner, "network:") {
			ids = append(ids, p.ID)
		}
	}
	return ids
}

// report tells the cluster something about a guest, as its host would.
func (c *cloud) report(ins *instances.Instance, s instances.InstanceSync) {
	s.InstanceID, s.Generation = ins.ID, ins.Generation
	propose(c, commands.InstanceSync, &instances.InstanceSyncRequest{HostID: ins.HostID, Now: c.Compute.Time(),
		Epoch: instances.GetHost(c.core.Stale(), ins.HostID).Epoch, Syncs: []instances.InstanceSync{s}})
}

func (c *cloud) crash(ins *instances.Instance) {
	c.report(ins, instances.InstanceSync{Power: instances.PowerCrashed})
}

func (c *cloud) loseHost(id structs.HostID) { c.setHost(id, instances.HostDown) }

func (c *cloud) setHost(id structs.HostID, status instances.HostStatus) {
	h := instances.GetHost(c.core.Stale(), id)
	propose(c, commands.HostStatus, &instances.HostStatusRequest{Now: c.Compute.Time(),
		Changes: []instances.HostStatusChange{{HostID: id, Epoch: h.Epoch, Status: status}}})
}

func (c *cloud) fence(id structs.HostID) {
	propose(c, commands.HostFence, &instances.HostFenceRequest{HostID: id,
		DownSince: instances.GetHost(c.core.Stale(), id).StatusAt,
		Fence:     instances.Fence{Method: instances.FenceStatement}})
}

// returnHost registers a host again, which then destroys the guests of deleted instances.
func (c *cloud) returnHost(id structs.HostID) {
	h := *instances.GetHost(c.core.Stale(), id)
	h.Session += "+"
	propose(c, commands.HostRegister, &instances.HostRegisterRequest{Host: h, Now: c.Compute.Time()})
	for ins := range instances.InstancesOnHost(c.core.Stale(), id) {
		if ins.Deleted() && instances.GetOrphan(c.core.Stale(), ins.ID, id) == nil {
			c.report(ins, instances.InstanceSync{CleanedUp: true})
		}
	}
}

func (c *cloud) setQuota(limits map[string]int64) {
	propose(c, instances.QuotaSet, &instances.QuotaSetRequest{Quota: instances.Quota{ProjectID: "p", Set: limits}})
}

// requireQuiet fails if the keeper writes a log entry in an hour. Hosts do nothing meanwhile.
func (c *cloud) requireQuiet() {
	before := c.core.Stale().Index()
	time.Sleep(time.Hour) // in a bubble
	require.Equal(c.t, before, c.core.Stale().Index(), "a settled job wrote to the log")
}

package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/drivers/fake"
	"github.com/kilonova-cloud/kilonova/nomadlike/cluster"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/image"
	"github.com/kilonova-cloud/kilonova/server/job"
	networkservice "github.com/kilonova-cloud/kilonova/server/network"
	"github.com/kilonova-cloud/kilonova/server/policy"
	"github.com/kilonova-cloud/kilonova/server/volume"
)

// Jobs have a project and a network of their own, so that the other users keep their quota and addresses.
const (
	jobProject = "jobs"
	jobNetwork = "5d2cbb7e-1c0e-4a52-9a54-1f6d0c7a0001" // the services want UUIDs
	jobSubnet  = "jobs"
)

var (
	jobPool   = networks.AddressRange{First: netip.MustParseAddr("10.0.1.2"), Last: netip.MustParseAddr("10.0.1.99")}
	jobImages = []string{"70a599e0-31e7-49b7-b260-868f441e8621", "70a599e0-31e7-49b7-b260-868f441e8622"}
	jobNames  = []string{"shop", "pg", "report"}
	jobOwner  = policy.Caller{Authenticated: true, UserID: "owner", ProjectID: jobProject,
		Roles: []string{"member", "reader"}}
)

// newJobs returns the job service of a server with the services that it calls.
func (w *world) newJobs(srv *cluster.Server) *job.Service {
	core := jobCore{srv, w}
	nets, pictures := networkservice.New(core, networkservice.Options{}),
		compute.ClusterImages(image.New(core, image.Options{}))
	storage := volume.New(core, volume.Options{Images: pictures})
	computing := compute.New(core, compute.Options{Images: pictures},
		compute.ClusterVolumes(core, storage, compute.ClusterNetworks(core, nets, compute.Services{})))
	return job.New(core, job.Options{Compute: computing, Network: nets, Volumes: storage, Tokens: constantRoles{}})
}

// keepJobs starts the duty for jobs.
func (a *agent) keepJobs(ctx context.Context, l cluster.Lead) (stop func(), err error) {
	var wg sync.WaitGroup
	wg.Go(func() { a.jobs.Keep(ctx, l, a.logger.Named("jobs")) })
	return wg.Wait, nil
}

// constantRoles replaces the Identity service.
type constantRoles struct{}

func (constantRoles) Recheck(t *policy.Token) (*policy.Token, error) {
	return &policy.Token{UserID: t.UserID, ProjectID: t.ProjectID, Roles: jobOwner.Roles}, nil
}

// jobCore records the commands of the services, as user does with its own.
type jobCore struct {
	*cluster.Server
	w *world
}

func (c jobCore) Propose(ctx context.Context, typ fsm.Type, body []byte) (uint64, any, error) {
	var req instances.OperationCreateRequest
	if typ == commands.OperationCreate.Type && structs.Decode(body, &req) == nil &&
		req.Operation.Kind == instances.OpDelete {
		c.w.guests.update(req.Operation.InstanceID, func(c *copies) { c.givenUp = true })
	}
	if typ == jobs.Restart.Type { // the ledger needs a unique body
		return c.Server.Propose(ctx, typ, body)
	}
	return recorder{c.Server, &c.w.ledger, fsm.CommandName(typ)}.Propose(ctx, typ, body)
}

// createJobs creates what job files name, and submits the first versions.
func (w *world) createJobs() {
	if !w.Jobs {
		return
	}
	w.await(recovers, func() error { return w.operator().setQuotaOf(w.servers[0], jobProject) })
	w.createNetwork(jobProject, jobNetwork, jobSubnet, jobPool)
	for _, f := range flavors {
		f.Name, f.Public, f.MemoryMiB = string(f.ID), true, f.MemoryMiB/8
		create(w, "flavor", instances.FlavorCreate, &instances.FlavorCreateRequest{Flavor: f},
			func(r state.Reader) bool { return instances.GetFlavor(r, f.ID) != nil })
	}
	for _, id := range jobImages {
		i := images.Image{ID: structs.ImageID(id), Status: images.ImageActive, Visibility: "public", Size: 1,
			SHA512: "sum", DiskFormat: "raw"}
		create(w, "image", images.ImageUpsert, &images.ImageUpsertRequest{Create: true, Image: i},
			func(r state.Reader) bool { return images.GetImage(r, i.ID) != nil })
	}
	for _, name := range jobNames {
		w.await(recovers, func() error { return w.operator().submit(w.servers[0], name, 0) })
	}
}

// The bits of a variant of a job file. Each of the first four leads to another class of change.
const (
	otherMetadata = 1 << iota
	otherFlavor
	otherImage
	otherPartition
	withCanary
	failingCheck
)

// maxRepairDelay is the longest time for which a slot waits for its repair.
const maxRepairDelay = 2 * time.Second

// jobFile returns a service with surge ("shop"), one with volumes ("pg"), or a batch job ("report").
// Their times are short, so that repairs and deployments happen during the faults.
func (w *world) jobFile(name string, variant int) *api.JobSpec {
	bit := func(b int) int { return min(variant&b, 1) }
	// The seed and the name decide the first policy for partitions, so that runs have both.
	policies, first := []string{"keep", "stop"}, int(w.Seed/jobsEvery)+slices.Index(jobNames, name)
	g := api.GroupSpec{Name: "vm", Count: new(2), Flavor: string(flavors[bit(otherFlavor)].ID),
		Image: jobImages[bit(otherImage)], Networks: []api.NetworkSpec{{Name: jobNetwork}},
		Metadata:    map[string]string{"variant": strconv.Itoa(bit(otherMetadata))},
		OnPartition: policies[(first+bit(otherPartition))%2]}
	if name == "report" {
		g.Metadata["fake_run"], g.Batch = "3s", &api.BatchSpec{Timeout: "10s", Retries: 1}
		return &api.JobSpec{Name: name, Type: "batch", Groups: []api.GroupSpec{g}}
	}
	g.Metadata["fake_check"] = []string{"pass", "fail"}[bit(failingCheck)]
	g.Checks = []api.CheckSpec{{Name: "ready", Port: 80, Interval: "2s", Timeout: "1s", Failures: new(1)}}
	g.Update = &api.UpdateSpec{Canary: bit(withCanary), MinHealthyTime: "500ms", HealthyDeadline: "8s"}
	g.Repair = &api.RepairSpec{Restarts: new(1), UnhealthyAfter: "0s", LostAfter: "2s", Delay: "1s",
		MaxDelay: maxRepairDelay.String()}
	if name == "pg" {
		g.Volumes = []api.VolumeSpec{{Name: "data", Size: 1}}
	} else {
		g.Budget = &api.BudgetSpec{MaxUnavailable: "0", MaxSurge: "2"}
	}
	return &api.JobSpec{Name: name, Groups: []api.GroupSpec{g}}
}

// callJobs calls the job service of a server.
func (u *user) callJobs(s *server, what string, call func(context.Context, *job.Service) error) error {
	_, err := request(s, func(a *agent) (any, error) { return nil, call(a.ctx, a.jobs) })
	if err != nil {
		u.w.trace.printf(u.name, "job %s at %s: %v", what, s.name, err)
	} else {
		u.w.trace.printf(u.name, "job %s at %s: acknowledged", what, s.name)
	}
	return err
}

func (u *user) submit(s *server, name string, variant int) error {
	return u.callJobs(s, fmt.Sprintf("run %s (variant %d)", name, variant),
		func(ctx context.Context, js *job.Service) error {
			_, err := js.Run(ctx, jobOwner, u.w.jobFile(name, variant), "")
			return err
		})
}

// actOnJobs is act for the user who has the jobs.
func (u *user) actOnJobs() {
	r, err := pick(u.w.servers...).read()
	if err != nil {
		return
	}
	s, name := pick(u.w.servers...), pick("shop", "shop", "shop", "pg", "pg", "report")
	j := jobs.Get(r, jobs.Key{ProjectID: jobProject, Job: name})
	call := func(verb string, f func(context.Context, *job.Service) error) { _ = u.callJobs(s, verb+" "+name, f) }
	order := func(o jobs.Order) {
		call(string(o), func(ctx context.Context, js *job.Service) error { return js.Order(ctx, jobOwner, name, o) })
	}
	switch n := rand.N(20); {
	case n < 5:
		u.disturb(s, r)
	case n < 7 && j != nil:
		purge := pick(true, false)
		call(fmt.Sprintf("stop -purge=%t", purge), func(ctx context.Context, js *job.Service) error {
			return js.Stop(ctx, jobOwner, name, api.StopOptions{Purge: purge, Volumes: purge})
		})
	case j == nil || j.Goal != jobs.Running || name == "report":
		_ = u.submit(s, name, rand.N(failingCheck))
	case n < 16 && len(jobs.CurrentDeployment(r, j).Canaries) > 0:
		order(jobs.Promote)
	case n < 13:
		_ = u.submit(s, name, pick(otherMetadata, otherFlavor, otherImage, otherPartition, otherImage|failingCheck)|
			pick(0, withCanary))
	case n < 15:
		count := 1 + rand.N(3)
		call(fmt.Sprint("scale -count=", count), func(ctx context.Context, js *job.Service) error {
			return js.Scale(ctx, jobOwner, name, "", count)
		})
	case n < 17:
		replace := pick(true, false)
		call(fmt.Sprintf("restart -replace=%t", replace), func(ctx context.Context, js *job.Service) error {
			return js.Restart(ctx, jobOwner, name, api.RestartRequest{Replace: replace})
		})
	case n < 19:
		call("revert", func(ctx context.Context, js *job.Service) error {
			return js.Revert(ctx, jobOwner, name, j.Version-1)
		})
	default:
		order(jobs.Fail)
	}
}

// disturb crashes a guest of a job, or changes its instance through the Compute API. It prefers to
// delete an instance on a lost host, whose guest may still run.
func (u *user) disturb(s *server, r state.Reader) {
	all := slices.Collect(instances.Instances(r, jobProject))
	switch lost := stranded(r, all); {
	case len(lost) > 0:
		u.operate(s, r, pick(lost...), pick(instances.OpDelete, instances.OpDelete, instances.OpEvacuate))
	case len(all) == 0:
	case rand.N(3) > 0:
		u.operate(s, r, pick(all...), pick(instances.OpDelete, instances.OpHardReboot, instances.OpLiveMigrate))
	default:
		ins := pick(all...)
		for _, c := range u.w.clients {
			for _, h := range c.hosts {
				if h.id == ins.HostID { // it may not have the guest
					_ = h.driver.Control(fake.Control{Action: fake.GuestCrash, Instance: string(ins.ID)})
				}
			}
		}
	}
}

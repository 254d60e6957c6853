package sim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike"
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
	"github.com/kilonova-cloud/kilonova/server/kept"
	"github.com/kilonova-cloud/kilonova/server/maintenance"
	networkservice "github.com/kilonova-cloud/kilonova/server/network"
	"github.com/kilonova-cloud/kilonova/server/policy"
	"github.com/kilonova-cloud/kilonova/server/volume"
)

// Jobs have a project and a network of their own, so that the other users keep their quota and addresses.
const (
	jobProject    = "jobs"
	jobNetwork    = "5d2cbb7e-1c0e-4a52-9a54-1f6d0c7a0001" // the services want UUIDs
	jobSubnet     = "jobs"
	publicNetwork = "5d2cbb7e-1c0e-4a52-9a54-1f6d0c7a0002"
)

var (
	jobPool    = networks.AddressRange{First: netip.MustParseAddr("10.0.1.2"), Last: netip.MustParseAddr("10.0.1.99")}
	publicPool = networks.AddressRange{First: netip.MustParseAddr("10.0.2.2"), Last: netip.MustParseAddr("10.0.2.99")}
	jobImages  = []string{"70a599e0-31e7-49b7-b260-868f441e8621", "70a599e0-31e7-49b7-b260-868f441e8622"}
	jobNames   = []string{"shop", "pg", "report"}
	jobOwner   = policy.Caller{Authenticated: true, UserID: "owner", ProjectID: jobProject,
		Roles: []string{"member", "reader"}}
)

// services are those of a server that jobs and their administrator use.
type services struct {
	compute     *compute.Service
	network     *networkservice.Service
	images      *image.Service
	volumes     *volume.Service
	maintenance *maintenance.Service
}

func (w *world) newServices(core nomadlike.Core) *services {
	s := &services{network: networkservice.New(core, networkservice.Options{}),
		images: image.New(core, image.Options{})}
	pictures := compute.ClusterImages(s.images)
	s.volumes = volume.New(core, volume.Options{Images: pictures})
	s.compute = compute.New(core, compute.Options{Images: pictures},
		compute.ClusterVolumes(core, s.volumes, compute.ClusterNetworks(core, s.network, compute.Services{})))
	balance := maintenance.Settings{Mode: maintenance.ModeOff, Interval: 10 * time.Second, Threshold: 5, Hold: 1,
		MaxMoves: 2, Cooldown: time.Hour}
	if w.Careless {
		balance.Mode = maintenance.ModeAuto
	}
	s.maintenance = maintenance.New(core, s.compute, balance)
	return s
}

// newJobs returns the job service of a server.
func (w *world) newJobs(srv *cluster.Server) *job.Service {
	core := jobCore{srv, w}
	s := w.newServices(core)
	return job.New(core, job.Options{Compute: s.compute, Network: s.network, Volumes: s.volumes, Tokens: w})
}

// duties returns the duties for jobs, drains, the rebalancer, kept disks and backups.
func (a *agent) duties() []cluster.Duty {
	duty := func(name string, keep func(context.Context, cluster.Lead)) cluster.Duty {
		return cluster.Duty{Name: name, Start: func(ctx context.Context, l cluster.Lead) (stop func(), err error) {
			var wg sync.WaitGroup
			wg.Go(func() { keep(ctx, l) })
			return wg.Wait, nil
		}}
	}
	return []cluster.Duty{
		duty("jobs", func(ctx context.Context, l cluster.Lead) { a.jobs.Keep(ctx, l, a.logger) }),
		duty("drains", func(ctx context.Context, l cluster.Lead) { a.admin.maintenance.KeepDrains(ctx, l, a.logger) }),
		duty("kept-disks", func(ctx context.Context, l cluster.Lead) { kept.Expire(ctx, l) }),
		duty("backups", expireBackups),
		duty("rebalancer", func(ctx context.Context, l cluster.Lead) {
			a.admin.maintenance.KeepBalance(ctx, l, a.logger)
		}),
	}
}

// Recheck replaces the Identity service.
func (w *world) Recheck(t *policy.Token) (*policy.Token, error) {
	if w.ownerDisabled.Load() {
		return nil, errors.New("the user is disabled")
	}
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
	w.createNetwork(jobProject, publicNetwork, "public", publicPool)
	router := networks.Router{Resource: networks.Resource{ProjectID: jobProject}, ID: "router",
		ExternalID: publicNetwork}
	create(w, "router", networks.RouterCreate,
		&networks.RouterCreateRequest{Routers: []networks.RouterSpec{{Router: router}}},
		func(r state.Reader) bool { return networks.GetRouter(r, router.ID) != nil })
	create(w, "gateway", networks.RouterInterfaceAdd,
		&networks.RouterInterfaceRequest{RouterID: router.ID, SubnetID: jobSubnet},
		func(r state.Reader) bool { return networks.AddressOwner(r, jobSubnet, jobPool.First.Prev()) != nil })
	for i := range flavors {
		f, img := jobFlavor(i), jobImage(i)
		create(w, "flavor", instances.FlavorCreate, f,
			func(r state.Reader) bool { return instances.GetFlavor(r, f.Flavor.ID) != nil })
		create(w, "image", images.ImageUpsert, img,
			func(r state.Reader) bool { return images.GetImage(r, img.Image.ID) != nil })
	}
	for _, name := range jobNames {
		w.await(recovers, func() error { return w.operator().submit(w.servers[0], name, 0) })
	}
}

// jobFlavor returns the request for one of the two flavors of jobs. The second has a larger disk.
func jobFlavor(i int) *instances.FlavorCreateRequest {
	f := flavors[i]
	f.Name, f.Public = string(f.ID), true
	f.MemoryMiB, f.RootGiB = f.MemoryMiB/8, int64(1+i)
	f.CreatedAt = structs.TimeOf(time.Now()) // the ledger needs a unique body
	return &instances.FlavorCreateRequest{Flavor: f}
}

// jobImage returns the request for one of the two images of jobs.
func jobImage(i int) *images.ImageUpsertRequest {
	return &images.ImageUpsertRequest{Create: true, Image: images.Image{ID: structs.ImageID(jobImages[i]),
		Status: images.ImageActive, Visibility: "public", Size: 1, SHA512: "sum", DiskFormat: "raw",
		CreatedAt: structs.TimeOf(time.Now())}}
}

// The bits of a variant of a job file. Each of the first four leads to another class of change.
const (
	otherMetadata = 1 << iota
	otherFlavor
	otherImage
	otherPartition
	withCanary
	failingCheck
	fewerSlots
	noHost
)

// maxRepairDelay is the longest time for which a slot waits for its repair.
const maxRepairDelay = 2 * time.Second

// jobFile returns a service with surge ("shop"), one with volumes ("pg"), or a batch job ("report").
// Their times are short, so that repairs and deployments happen during the faults.
func (w *world) jobFile(name string, variant int) *api.JobSpec {
	bit := func(b int) int { return min(variant&b, 1) }
	// The seed and the name decide the first policy for partitions, so that runs have both.
	policies, first := []string{"keep", "stop"}, int(w.Seed/jobsEvery)+slices.Index(jobNames, name)
	g := api.GroupSpec{Name: "vm", Count: new(2 - bit(fewerSlots)), Flavor: string(flavors[bit(otherFlavor)].ID),
		Image: jobImages[bit(otherImage)], Networks: []api.NetworkSpec{{Name: jobNetwork}},
		Metadata:    map[string]string{"variant": strconv.Itoa(bit(otherMetadata))},
		OnPartition: policies[(first+bit(otherPartition))%2]}
	if name == "report" {
		g.Metadata["fake_run"], g.Batch = "3s", &api.BatchSpec{Timeout: "10s", Retries: 1}
		return &api.JobSpec{Name: name, Type: "batch", Groups: []api.GroupSpec{g}}
	}
	g.Metadata["fake_check"] = []string{"pass", "fail"}[bit(failingCheck)]
	g.Checks = []api.CheckSpec{{Name: "ready", Port: 80, Interval: "2s", Timeout: "1s", Failures: new(1)}}
	g.Update = &api.UpdateSpec{Canary: bit(withCanary), MinHealthyTime: "500ms", HealthyDeadline: "8s",
		ProgressDeadline: "30s"}
	if variant&noHost != 0 {
		g.Constraints = []api.ConstraintSpec{{Attribute: "zone", Values: []string{"nowhere"}}}
	}
	g.Repair = &api.RepairSpec{Restarts: new(1), UnhealthyAfter: "0s", LostAfter: "2s", Delay: "1s",
		MaxDelay: maxRepairDelay.String()}
	if name == "pg" {
		g.Volumes = []api.VolumeSpec{{Name: "data", Size: 1}}
		g.Networks[0].FloatingIP = []string{publicNetwork, ""}[bit(otherMetadata)]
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
		call(string(o), func(ctx context.Context, js *job.Service) error {
			return js.Order(ctx, jobOwner, name, o, j.Version)
		})
	}
	switch n := rand.N(20); {
	case j != nil && name != "report" && hasProvenSlot(r, j) && n%2 == 0: // a revert then has most to lose
		order(jobs.Fail)
	case u.w.Careless && j != nil && jobs.CurrentDeployment(r, j).Active() && rand.N(4) > 0: // lets it get far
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
		_ = u.submit(s, name, pick(otherMetadata, otherFlavor, otherImage, otherPartition, otherImage|failingCheck,
			noHost)|pick(0, withCanary)|pick(0, 0, fewerSlots))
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
			return js.Revert(ctx, jobOwner, name, api.RevertRequest{Version: j.Version - 1})
		})
	default:
		order(jobs.Fail)
	}
}

// hasProvenSlot reports whether a deployment that can be reverted has brought a slot back into service.
func hasProvenSlot(r state.Reader, j *jobs.Job) bool {
	d := jobs.CurrentDeployment(r, j)
	return d.Active() && !d.Reverts && d.Version > 1 && slices.ContainsFunc(slices.Collect(jobs.Slots(r, j.Key)),
		func(s *jobs.Slot) bool { return s.Version == j.Version && !s.Trial && s.Serves(r) })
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
		u.w.crashGuest(pick(all...))
	}
}

package sim

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

// The users share one project. Its quota and its subnet are small, so that they run out.
const (
	project       = "project"
	network       = "network"
	subnet        = "subnet"
	instanceQuota = 14
)

var (
	owner       = networks.Resource{ProjectID: project}
	addressPool = networks.AddressRange{First: netip.MustParseAddr("10.0.0.2"), Last: netip.MustParseAddr("10.0.0.21")}
	flavors     = []instances.Flavor{
		{ID: "small", VCPUs: 1, MemoryMiB: 512, RootGiB: 1}, {ID: "large", VCPUs: 2, MemoryMiB: 1024, RootGiB: 1}}
	groups = []instances.ServerGroup{
		{ID: "apart", Policy: instances.PolicyAntiAffinity},
		{ID: "pairs", Policy: instances.PolicyAntiAffinity, MaxPerHost: 2},
		{ID: "together", Policy: instances.PolicyAffinity}}
)

// user sends the commands that the HTTP services would send for an API client.
type user struct {
	w    *world
	name string
}

func (w *world) operator() *user { return &user{w, "operator"} }

// propose sends a command through a server. build gets the time of that server's clock.
func propose[Req, Resp any](u *user, s *server, what string, c fsm.Command[Req, Resp],
	build func(now structs.Time) *Req) error {
	index, err := request(s, func(a *agent) (uint64, error) {
		_, index, err := c.ProposeIndex(a.ctx, recorder{a.server, &u.w.ledger, what}, build(structs.TimeOf(time.Now())))
		return index, err
	})
	if err != nil {
		u.w.trace.printf(u.name, "%s at %s: %v", what, s.name, err)
	} else {
		u.w.trace.printf(u.name, "%s at %s: acknowledged #%d", what, s.name, index)
	}
	return err
}

func (w *world) createProject() {
	u, s := w.operator(), w.servers[0]
	w.await(recovers, func() error { return u.setQuota(s) })
	w.createNetwork(project, network, subnet, addressPool)
	for _, g := range groups {
		g.ProjectID = project
		create(w, "group", instances.ServerGroupCreate, &instances.ServerGroupCreateRequest{Group: g},
			func(r state.Reader) bool { return instances.GetServerGroup(r, g.ID) != nil })
	}
	for range instanceQuota / 2 {
		u.create(s)
	}
}

func (w *world) createNetwork(p structs.ProjectID, id structs.NetworkID, sub structs.SubnetID,
	pool networks.AddressRange) {
	own := networks.Resource{ProjectID: p}
	create(w, "network", networks.NetworkCreate, &networks.NetworkCreateRequest{Networks: []networks.Network{
		{Resource: own, ID: id, Type: networks.TypeVXLAN, MTU: 1450, External: id == publicNetwork}}},
		func(r state.Reader) bool { return networks.GetNetwork(r, id) != nil })
	create(w, "subnet", networks.SubnetCreate, &networks.SubnetCreateRequest{Subnets: []networks.Subnet{
		{Resource: own, ID: sub, NetworkID: id, CIDR: netip.PrefixFrom(pool.First, 24).Masked(),
			Gateway: pool.First.Prev(), Pools: []networks.AddressRange{pool}}}},
		func(r state.Reader) bool { return networks.GetSubnet(r, sub) != nil })
}

// create proposes a request until it succeeds, or until its record exists.
func create[Req, Resp any](w *world, what string, c fsm.Command[Req, Resp], req *Req, exists func(state.Reader) bool) {
	w.await(recovers, w.onState(func(r state.Reader) error {
		if exists(r) {
			return nil
		}
		return propose(w.operator(), w.servers[0], "create "+what, c, func(structs.Time) *Req { return req })
	}))
}

// setQuota is a write that the state machine never refuses.
func (u *user) setQuota(s *server) error { return u.setQuotaOf(s, project) }

func (u *user) setQuotaOf(s *server, p structs.ProjectID) error {
	limits := settings.UnlimitedQuota()
	limits.Instances, limits.MetadataItems = instanceQuota, u.w.serial.Add(1) // the ledger needs a unique body
	return propose(u, s, "set quota", instances.QuotaSet, func(structs.Time) *instances.QuotaSetRequest {
		return &instances.QuotaSetRequest{Quota: instances.Quota{ProjectID: p, Limits: limits}}
	})
}

// act reads the state at one server, and sends a request to any. Errors are no violations: they only
// go to the trace.
func (u *user) act() {
	r, err := pick(u.w.servers...).read()
	if err != nil {
		return
	}
	s, all := pick(u.w.servers...), slices.Collect(instances.Instances(r, project))
	lost := stranded(r, all)
	switch n := rand.N(20); {
	case n < 4 || len(all) == 0:
		u.create(s)
	case n < 6:
		u.rename(s, pick(all...))
	case n < 7:
		u.changePorts(s, r)
	case n < 12 && len(lost) > 0:
		u.operate(s, r, pick(lost...), instances.OpEvacuate)
	case n == 19:
		u.moveGroup(s, r, pick(groups...).ID)
	default:
		ins := pick(all...)
		u.operate(s, r, ins, pick(operationsFor(ins)...))
		if rand.N(4) == 0 {
			time.Sleep(rand.N(time.Second))
			u.interrupt(s, ins.ID)
		}
	}
}

// moveGroup moves all members of a group at once, and creates another one meanwhile.
func (u *user) moveGroup(s *server, r state.Reader, id structs.ServerGroupID) {
	var requests sync.WaitGroup
	for ins := range instances.GroupMembers(r, id) {
		kind := pick(instances.OpLiveMigrate, instances.OpMigrate, instances.OpResize)
		if ins.VM == instances.VMResized {
			kind = instances.OpRevertResize
		}
		requests.Go(func() { u.operate(s, r, ins, kind) })
	}
	time.Sleep(rand.N(time.Second))
	u.createIn(s, id)
	requests.Wait()
}

// stranded returns the instances whose host is down or forced down.
func stranded(r state.Reader, all []*instances.Instance) []*instances.Instance {
	return slices.DeleteFunc(slices.Clone(all), func(ins *instances.Instance) bool {
		h := instances.GetHost(r, ins.HostID)
		return h == nil || h.Status != instances.HostDown && !h.ForcedDown
	})
}

// interrupt cancels the operation of an instance, aborts its live migration, or resets its state.
func (u *user) interrupt(s *server, id structs.InstanceID) {
	r, err := s.read()
	if err != nil {
		return
	}
	switch ins := instances.GetInstance(r, id); {
	case ins == nil:
	case ins.Task == instances.TaskMigrating && rand.N(3) == 0:
		req := &instances.MigrationSignalRequest{InstanceID: id, MigrationID: ins.MigrationID, Admin: true,
			Signal: instances.SignalAbort, Statuses: []instances.MigrationStatus{instances.MigrationQueued,
				instances.MigrationPreparing, instances.MigrationRunning}}
		_ = propose(u, s, "abort the migration of "+string(id), commands.MigrationSignal,
			func(now structs.Time) *instances.MigrationSignalRequest { req.Now = now; return req })
	case ins.OperationID != "" && pick(true, false):
		_ = propose(u, s, fmt.Sprintf("cancel %s of %s", ins.OperationID, id), commands.OperationCancel,
			func(now structs.Time) *instances.OperationCancelRequest {
				return &instances.OperationCancelRequest{ID: ins.OperationID, Now: now}
			})
	default: // never to active: that would be a claim about the guest, which may be wrong
		_ = propose(u, s, "reset "+string(id), commands.InstanceReset,
			func(now structs.Time) *instances.InstanceResetRequest {
				return &instances.InstanceResetRequest{ID: id, VM: instances.VMError, Now: now}
			})
	}
}

// operationsFor returns the operations that a user may try. Repeated ones are more likely.
func operationsFor(ins *instances.Instance) []instances.OperationKind {
	switch ins.VM {
	case instances.VMStopped:
		return []instances.OperationKind{instances.OpStart, instances.OpStart, instances.OpMigrate, instances.OpDelete}
	case instances.VMPaused:
		return []instances.OperationKind{instances.OpUnpause, instances.OpLiveMigrate}
	case instances.VMResized:
		return []instances.OperationKind{instances.OpConfirmResize, instances.OpConfirmResize,
			instances.OpRevertResize, instances.OpRevertResize, instances.OpDelete}
	case instances.VMSoftDeleted:
		return []instances.OperationKind{instances.OpRestore, instances.OpDelete}
	case instances.VMError:
		return []instances.OperationKind{instances.OpHardReboot, instances.OpRebuild, instances.OpDelete}
	}
	return []instances.OperationKind{instances.OpStop, instances.OpHardReboot, instances.OpPause, instances.OpRebuild,
		instances.OpLiveMigrate, instances.OpLiveMigrate, instances.OpMigrate, instances.OpResize, instances.OpDelete,
		instances.OpDelete, instances.OpSoftDelete, instances.OpAttachInterface, instances.OpDetachInterface}
}

// newPort returns a port whose id is just long enough for the name of a tap device.
func (w *world) newPort() *networks.PortSpec {
	return &networks.PortSpec{AutoAddresses: true,
		Port: networks.Port{Resource: owner, ID: structs.PortID(w.newID("netport")), NetworkID: network}}
}

func (w *world) newOperation(ins *instances.Instance, kind instances.OperationKind) instances.Operation {
	return instances.Operation{ID: structs.OperationID(w.newID("op")), InstanceID: ins.ID, ProjectID: ins.ProjectID,
		Kind: kind}
}

// create creates an instance, which is in a server group half of the time.
func (u *user) create(s *server) { u.createIn(s, pick("", pick(groups...).ID)) }

func (u *user) createIn(s *server, group structs.ServerGroupID) {
	ins := instances.Instance{ID: structs.InstanceID(u.w.newID("vm")), ProjectID: project, Flavor: pick(flavors...),
		StopOnPartition: pick(true, false), ServerGroupID: group}
	op := u.w.newOperation(&ins, instances.OpBuild)
	req := &instances.InstanceConnectedCreateRequest{Ports: [][]networks.DevicePort{{{New: u.w.newPort()}}}}
	req.Instances, req.Operations = []instances.Instance{ins}, []instances.Operation{op}
	req.Evaluations = []instances.Evaluation{{ID: structs.EvaluationID(op.ID), InstanceID: ins.ID, OperationID: op.ID,
		Status: instances.EvalPending}}
	_ = propose(u, s, fmt.Sprintf("create %s (%s)", ins.ID, ins.OnPartition()), commands.InstanceConnectedCreate,
		func(now structs.Time) *instances.InstanceConnectedCreateRequest { req.Now = now; return req })
}

func (u *user) operate(s *server, r state.Reader, ins *instances.Instance, kind instances.OperationKind) {
	req := &instances.OperationCreateRequest{Operation: u.w.newOperation(ins, kind), Admin: true}
	switch args := &req.Operation.Args; kind {
	case instances.OpResize:
		args.NewFlavor, args.SameHost = new(pick(flavors...)), pick(true, false)
	case instances.OpAttachInterface:
		req.Port = &networks.DevicePort{New: u.w.newPort()}
		for p := range networks.Ports(r) {
			if p.DeviceID == "" && p.ProjectID == project {
				req.Port = &networks.DevicePort{PortID: p.ID}
			}
		}
	case instances.OpDetachInterface:
		ports := networks.DevicePorts(r, string(ins.ID))
		if len(ports) == 0 {
			return
		}
		args.PortID = pick(ports...).ID
	}
	u.w.guests.update(ins.ID, func(c *copies) {
		c.built = c.built || !ins.LaunchedAt.IsZero()
		c.givenUp = c.givenUp || kind == instances.OpDelete
	})
	_ = propose(u, s, fmt.Sprintf("%s %s (%s)", kind, ins.ID, req.Operation.ID), commands.OperationCreate,
		func(now structs.Time) *instances.OperationCreateRequest { req.Now = now; return req })
}

// rename is a write that must not be repeated, because it would undo a later one.
func (u *user) rename(s *server, ins *instances.Instance) {
	name := u.w.newID("name")
	_ = propose(u, s, fmt.Sprintf("rename %s to %s", ins.ID, name), commands.InstanceUpdate,
		func(now structs.Time) *instances.InstanceUpdateRequest {
			return &instances.InstanceUpdateRequest{ID: ins.ID, Name: &name, Now: now}
		})
}

// changePorts creates a port, or deletes one that a guest may have.
func (u *user) changePorts(s *server, r state.Reader) {
	ports := slices.DeleteFunc(slices.Collect(networks.Ports(r)),
		func(p *networks.Port) bool { return p.ProjectID != project })
	if len(ports) == 0 || pick(true, false) {
		spec := u.w.newPort()
		_ = propose(u, s, fmt.Sprint("create ", spec.Port.ID), networks.PortCreate,
			func(now structs.Time) *networks.PortCreateRequest {
				return &networks.PortCreateRequest{Ports: []networks.PortSpec{*spec}, Now: now}
			})
		return
	}
	req := &instances.InstancePortDeleteRequest{}
	req.ID = pick(ports...).ID
	_ = propose(u, s, "delete "+string(req.ID), commands.InstancePortDelete,
		func(now structs.Time) *instances.InstancePortDeleteRequest { req.Now = now; return req })
}

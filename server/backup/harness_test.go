package backup

import (
	"bytes"
	"context"
	"crypto/sha256"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/coretest"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes/volumestest"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/steps"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/tasks"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/worker"
	"github.com/kilonova-cloud/kilonova/server/backup/target"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/image"
	"github.com/kilonova-cloud/kilonova/server/network"
	"github.com/kilonova-cloud/kilonova/server/policy"
	"github.com/kilonova-cloud/kilonova/server/volume"
)

var (
	alice   = policy.Caller{Authenticated: true, UserID: "alice", ProjectID: "p", Roles: []string{"member", "reader"}}
	mallory = policy.Caller{Authenticated: true, UserID: "mallory", ProjectID: "q", Roles: []string{"member", "reader"}}
	root    = policy.Caller{Authenticated: true, UserID: "root", ProjectID: "ops",
		Roles: []string{"admin", "member", "reader"}}
)

const (
	imageID   = "70a599e0-31e7-49b7-b260-868f441e862b"
	networkID = "5d2cbb7e-1c0e-4a52-9a54-1f6d0c7a0001"
)

// cloud has the service on an in-process core with one host, whose part in transfers the tests play.
type cloud struct {
	*Service
	t       *testing.T
	ctx     context.Context
	core    *coretest.Core
	compute *compute.Service
	volumes *volume.Service
	host    structs.HostID
	dir     string
	clock   time.Time
	files   Cloud
}

func newCloud(t *testing.T) *cloud {
	t.Parallel()
	return cloudAt(t, target.Options{Name: "store", Dir: t.TempDir()})
}

func cloudAt(t *testing.T, o target.Options) *cloud {
	c := &cloud{t: t, ctx: t.Context(), core: coretest.New(), dir: o.Dir, clock: time.Now().UTC()}
	c.core.Clock = func() time.Time { return c.clock }
	c.core.Hold = func(op *instances.Operation) bool {
		return op.Step == instances.StepSave || op.Step == instances.StepCheckBackup || op.Step == instances.StepFill
	}
	c.host = c.core.AddHost("host").ID
	c.core.Write(func(tx *state.Txn) {
		s, h := *settings.GetClusterSettings(tx), instances.GetHost(tx, c.host).Copy()
		s.ClusterID, h.Traits = nomadlike.NewUUID(), []string{"COMPUTE_EPHEMERAL_ENCRYPTION"}
		settings.PutClusterSettings(tx, &s)
		instances.PutHost(tx, h)
	})
	propose(c, networks.AgentRegister, &networks.AgentRegisterRequest{Agent: networks.Agent{HostID: c.host,
		Host: "host", Tunnel: netip.MustParseAddr("192.0.2.1")}})
	require.NoError(t, c.stores().AddStore(c.host))
	propose(c, instances.FlavorCreate, &instances.FlavorCreateRequest{Flavor: instances.Flavor{ID: "1", Name: "small",
		VCPUs: 1, MemoryMiB: 64, RootGiB: 1, EphemeralGiB: 1, Public: true}})
	propose(c, images.ImageUpsert, &images.ImageUpsertRequest{Create: true, Image: images.Image{ID: imageID,
		Name: "disk", Status: images.ImageActive, Visibility: "public", Size: 1, SHA512: "sum", DiskFormat: "raw",
		Properties: map[string]string{"hw_machine_type": "q35"}}})
	own, at := networks.Resource{ProjectID: "p"}, netip.MustParseAddr
	n := networks.Network{Resource: own, ID: networkID, Type: networks.TypeVXLAN, MTU: 1450}
	n.Name = "private"
	propose(c, networks.NetworkCreate, &networks.NetworkCreateRequest{Networks: []networks.Network{n}})
	propose(c, networks.SubnetCreate, &networks.SubnetCreateRequest{Subnets: []networks.Subnet{{Resource: own, ID: "s",
		NetworkID: networkID, CIDR: netip.MustParsePrefix("10.0.0.0/16"), Gateway: at("10.0.0.1"),
		Pools: []networks.AddressRange{{First: at("10.0.0.2"), Last: at("10.0.200.2")}}}}})
	nets, pictures := network.New(c.core, network.Options{}), image.New(c.core, image.Options{})
	c.volumes = volume.New(c.core, volume.Options{Images: compute.ClusterImages(pictures)})
	c.compute = compute.New(c.core, compute.Options{},
		compute.ClusterVolumes(c.core, c.volumes, compute.ClusterNetworks(c.core, nets, compute.Services{})))
	c.addFiles()
	c.useTarget(o)
	return c
}

func (c *cloud) useTarget(o target.Options) {
	o.Passphrase, o.WeakKey = []byte("passphrase"), true
	t, err := target.New(o)
	require.NoError(c.t, err)
	c.Service = New(c.core, Options{Targets: &Targets{Own: []*target.Target{t}, Default: o.Name},
		Cloud: c.files})
}

func propose[Req, Resp any](c *cloud, command fsm.Command[Req, Resp], req *Req) Resp {
	c.t.Helper()
	resp, err := command.Propose(c.ctx, c.core, req)
	require.NoError(c.t, err)
	return resp
}

func (c *cloud) stores() volumestest.Hosts {
	return volumestest.Hosts{Proposer: c.core, State: c.core.Stale}
}

// must wants that a request has succeeded, and runs what it has begun up to the next transfer.
func (c *cloud) must(err error) {
	c.t.Helper()
	require.NoError(c.t, err)
	c.core.Drive(nil)
	require.NoError(c.t, c.stores().Finish())
	c.core.Drive(nil)
}

// boot creates an instance with a root disk, an ephemeral disk and a volume.
func (c *cloud) boot(tags ...string) structs.InstanceID {
	created, err := c.compute.Create(c.ctx, alice, compute.CreateSpec{Name: "web", FlavorID: "1", ImageID: imageID,
		Tags: tags, Metadata: map[string]string{"k": "v"}, Networks: []compute.NetworkRequest{{NetworkID: networkID}},
		Devices: []compute.BlockDevice{{SourceType: "blank", DestinationType: "volume", Size: 2, BootIndex: -1}}})
	c.must(err)
	return created.IDs[0]
}

// restoreState saves the state, and restores it.
func (c *cloud) restoreState() {
	var saved bytes.Buffer
	c.core.Write(func(tx *state.Txn) { require.NoError(c.t, tx.Persist(&saved)) })
	_, err := c.core.Restore(c.ctx, saved.Bytes())
	require.NoError(c.t, err)
}

func (c *cloud) setPolicy(caller policy.Caller, p backups.Policy) error {
	_, err := c.SetPolicy(c.ctx, caller, p)
	return err
}

func (c *cloud) instance(id structs.InstanceID) *instances.Instance {
	return instances.GetInstance(c.core.Stale(), id)
}

func (c *cloud) record(id structs.InstanceBackupID) *backups.Backup {
	return backups.Get(c.core.Stale(), id)
}

func (c *cloud) records(id structs.InstanceID) []*backups.Backup {
	return slices.Collect(backups.OfSource(c.core.Stale(), id))
}

// request returns the host's request for the running operation of an instance.
func (c *cloud) request(id structs.InstanceID) *backups.Request {
	return &backups.Request{HostID: c.host, Work: backups.Work{OperationID: c.instance(id).OperationID}}
}

// endStep ends the present step of an instance's transfer with an error text, or "".
func (c *cloud) endStep(id structs.InstanceID, failure string) {
	hold, op := c.core.Hold, instances.GetOperation(c.core.Stale(), c.instance(id).OperationID)
	c.core.Hold = func(other *instances.Operation) bool {
		return hold(other) && (other.ID != op.ID || other.Step != op.Step)
	}
	c.core.Drive(func(other *instances.Operation) string {
		if other.ID == op.ID {
			return failure
		}
		return ""
	})
	c.core.Hold = hold
}

func chunkOf(text string) []byte {
	return append([]byte(text), bytes.Repeat([]byte{0}, backups.ChunkSize-len(text))...)
}

// send stores the only chunk of the root disk for a running backup, and returns the result to commit.
func (c *cloud) send(id structs.InstanceID, text string) *backups.Result {
	c.t.Helper()
	req := c.request(id)
	plan, err := c.Plan(c.ctx, req)
	require.NoError(c.t, err)
	req.Data = chunkOf(text)
	_, err = c.Chunk(c.ctx, backups.MethodPut, req)
	require.NoError(c.t, err)
	plan.Disks[0].Chunks = plan.Disks[0].Chunks.Add(0, sha256.Sum256(req.Data))
	return &backups.Result{Running: true, Machine: plan.Machine}
}

// complete plays the host of a running backup.
func (c *cloud) complete(id structs.InstanceID, text string) structs.InstanceBackupID {
	c.t.Helper()
	req := c.request(id)
	require.NoError(c.t, c.Commit(c.ctx, req, c.send(id, text)))
	c.endStep(id, "")
	return structs.InstanceBackupID(req.OperationID)
}

func (c *cloud) begin(id structs.InstanceID) structs.InstanceBackupID {
	c.t.Helper()
	c.clock = c.clock.Add(time.Second)
	b, err := c.Create(c.ctx, alice, id, "")
	require.NoError(c.t, err)
	return b
}

func (c *cloud) backUp(id structs.InstanceID, text string) structs.InstanceBackupID {
	c.t.Helper()
	c.begin(id)
	return c.complete(id, text)
}

func (c *cloud) restore(caller policy.Caller, id structs.InstanceBackupID,
	req api.BackupRestoreRequest) (structs.InstanceID, []string, error) {
	r, err := c.Restore(c.ctx, caller, Services{Compute: c.compute, Volume: c.volumes}, id, &req)
	if err != nil {
		return "", nil, err
	}
	c.must(nil)
	return structs.InstanceID(r.InstanceID), r.Notes, nil
}

// claimTask begins the task of a kind that is open, and returns the function that executes it.
func (c *cloud) claimTask(kind *tasks.Kind) (execute func()) {
	c.t.Helper()
	for subject := range kind.Open(c.core.Stale()) {
		task := propose(c, tasks.Claim, &tasks.ClaimRequest{Kind: kind.Name, Subject: subject,
			Claim: steps.Claim{ServerID: "server"}, Now: c.now()})
		return func() {
			o := steps.Outcome{Step: task.Step, Attempt: task.Attempt, Generation: task.Generation}
			work := map[steps.Name]worker.Func{backups.StepPrune: c.prune, backups.StepVerify: c.verify,
				backups.StepSaveCloud: c.saveCloud}[task.Step]
			if err := work(c.ctx, task); err != nil {
				o.Error = err.Error()
			}
			propose(c, tasks.Report, &tasks.ReportRequest{Kind: kind.Name, Subject: subject, Outcome: o, Now: c.now()})
		}
	}
	return nil
}

func (c *cloud) runTasks() {
	for _, kind := range []*tasks.Kind{backups.PruneTask, backups.VerifyTask, backups.CloudTask} {
		for execute := c.claimTask(kind); execute != nil; execute = c.claimTask(kind) {
			execute()
		}
	}
}

func requireKind(t *testing.T, kind structs.Kind, text string, err error) {
	t.Helper()
	require.ErrorContains(t, err, text)
	require.Equal(t, kind, structs.KindOf(err), "%v", err)
}

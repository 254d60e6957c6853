package cinder_test

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/coretest"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/external/cinder"
	"github.com/kilonova-cloud/kilonova/server/external/cinder/cindertest"
	"github.com/kilonova-cloud/kilonova/server/image"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

const imageID = "70a599e0-31e7-49b7-b260-868f441e862b"

var (
	alice = policy.Caller{Authenticated: true, UserID: "alice", ProjectID: "p1", Roles: []string{"member", "reader"},
		Token: policy.NewSecret("p1")}
	admin = policy.Caller{Authenticated: true, UserID: "root", ProjectID: "p1",
		Roles: []string{"admin", "member", "reader"}, Token: policy.NewSecret("p1")}

	rootFromImage = compute.BlockDevice{SourceType: "image", DestinationType: "volume", UUID: imageID, Size: 1,
		DeleteOnTermination: true}
)

// world is a Compute service with two hosts and an external Cinder.
type world struct {
	oldHosts bool // they know no NFS
	t        *testing.T
	*compute.Service
	core   *coretest.Core
	server *cindertest.Server
	client *cinder.Client
	keeper *cinder.Keeper
	now    time.Time
	// fail has the error of each host step that fails.
	fail map[instances.StepName]string
	info *volumes.ConnectionInfo // the latest that a host has got
	// refusal is what it has got instead.
	refusal error
}

func newWorld(t *testing.T) *world {
	w := &world{t: t, core: coretest.New(), server: cindertest.New(t), now: time.Now()}
	w.core.AddHost("host-1")
	w.core.AddHost("host-2")
	_, err := instances.FlavorCreate.Propose(t.Context(), w.core, &instances.FlavorCreateRequest{
		Flavor: instances.Flavor{ID: "1", Name: "tiny", VCPUs: 1, MemoryMiB: 64, RootGiB: 1, RxTxFactor: 1,
			Public: true}})
	require.NoError(t, err)
	_, err = images.ImageUpsert.Propose(t.Context(), w.core, &images.ImageUpsertRequest{Create: true,
		Image: images.Image{ID: imageID, Status: images.ImageActive, Visibility: "public", Size: 1, SHA512: "a"}})
	require.NoError(t, err)
	w.client = w.server.Client(func() time.Time { return w.now })
	w.keeper = w.client.NewKeeper(w.core)
	own := compute.ClusterImages(image.New(w.core, image.Options{}))
	w.Service = compute.New(w.core, compute.Options{Images: own},
		compute.CinderVolumes(w.core, w.client, own, compute.Services{}))
	return w
}

// round lets time pass, and runs a round of the leader.
func (w *world) round(pause time.Duration) {
	w.now = w.now.Add(pause)
	w.keeper.Round(w.t.Context())
}

// rest runs the operations, and then the leader until it has nothing to do.
func (w *world) rest() {
	w.t.Helper()
	for range 20 {
		w.core.Drive(w.step)
		if len(slices.Collect(volumes.OpenExternalDisks(w.core.Stale()))) == 0 {
			return
		}
		w.round(time.Minute)
	}
	w.t.Fatalf("Cinder is not settled: %v", w.server.Summary())
}

// step connects the volumes that a host needs for a step, and returns the step's error.
func (w *world) step(op *instances.Operation) string {
	needs := []instances.StepName{instances.StepImage, instances.StepAttach, instances.StepImport, instances.StepReturn,
		instances.StepCheckDestination, instances.StepReboot, instances.StepSwap, instances.StepStart}
	for _, d := range volumes.GuestDisks(w.core.Stale(), op.InstanceID, op.Args.VolumeID) {
		if !slices.Contains(needs, op.Step) {
			break
		}
		if err := w.connect(op.HostID, d.External, op.Step == instances.StepSwap); err != nil {
			return err.Error()
		}
	}
	return w.fail[op.Step]
}

// connect asks for a connection as a host does.
func (w *world) connect(host structs.HostID, id structs.AttachmentID, target bool) (err error) {
	defer func() { w.refusal = err }()
	for range 10 {
		w.info, err = w.client.Connect(w.t.Context(), w.core, &volumes.ExternalConnectRequest{ID: id, Target: target,
			HostSession: volumes.HostSession{HostID: host}, KnowsNFS: !w.oldHosts,
			Connector: volumes.Connector{Host: instances.GetHost(w.core.Stale(), host).Name}})
		if err == nil && w.info.Made() || err != nil && !structs.IsKind(err, structs.KindUnavailable) {
			return err
		}
		w.round(time.Minute)
	}
	return structs.Errorf(structs.KindTimeout, "no connection")
}

// must checks that a request was accepted, and lets its work end.
func (w *world) must(err error) {
	w.t.Helper()
	require.NoError(w.t, err)
	w.rest()
}

// requireCinder checks the volumes of Cinder; see cindertest.Server.Summary.
func (w *world) requireCinder(want ...string) {
	w.t.Helper()
	require.Equal(w.t, want, w.server.Summary())
}

func (w *world) volume() string { return w.server.Add(cindertest.Volume{Project: "p1"}) }

func (w *world) create(devices ...compute.BlockDevice) (structs.InstanceID, error) {
	spec := compute.CreateSpec{Name: "vm", FlavorID: "1", Devices: devices}
	if len(devices) == 0 {
		spec.ImageID = imageID
	}
	created, err := w.Create(w.t.Context(), alice, spec)
	if err != nil {
		return "", err
	}
	return created.IDs[0], nil
}

func (w *world) boot(devices ...compute.BlockDevice) structs.InstanceID {
	w.t.Helper()
	id, err := w.create(devices...)
	w.must(err)
	return id
}

func (w *world) attach(id structs.InstanceID, volume string) error {
	_, err := w.AttachVolume(w.t.Context(), alice, id,
		compute.AttachmentSpec{VolumeID: volume, Multiattach: true}, true)
	return err
}

func (w *world) instance(id structs.InstanceID) *instances.Instance {
	return instances.GetInstance(w.core.Stale(), id)
}

// at returns the summary of a volume that the host of an instance uses.
func (w *world) at(id structs.InstanceID) string { return "in-use @" + w.instance(id).Host }

func (w *world) root(id structs.InstanceID) *volumes.Attachment {
	return volumes.RootDisk(w.core.Stale(), id)
}

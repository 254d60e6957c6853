package compute_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/compute/api/apitest"
)

func TestDeadlinesGrowWithTheData(t *testing.T) {
	t.Parallel()
	s, core := newService(t)
	core.AddHost("host-2")
	ctx := t.Context()
	addImage := func(gib int64) string {
		id := nomadlike.NewUUID()
		apitest.Propose(t, core, images.ImageUpsert, &images.ImageUpsertRequest{Create: true, Image: images.Image{
			ID: structs.ImageID(id), Status: images.ImageActive, Visibility: "public", Size: 1,
			VirtualSize: gib << 30}})
		return id
	}
	type minutes = map[instances.StepName]int
	finish := func(err error) minutes {
		require.NoError(t, err)
		limits := minutes{}
		core.Drive(func(op *instances.Operation) string {
			limits[op.Step] = int(op.Deadline.Sub(op.StartedAt) / time.Minute)
			return ""
		})
		return limits
	}
	apitest.Propose(t, core, instances.FlavorCreate, &instances.FlavorCreateRequest{
		Flavor: instances.Flavor{ID: "2", Name: "large", VCPUs: 1, MemoryMiB: 64, RootGiB: 40, Public: true}})

	created, err := s.Create(ctx, member, compute.CreateSpec{Name: "a", FlavorID: "2", ImageID: addImage(15)})
	require.Equal(t, minutes{"image": 45, "spawn": 35}, finish(err))
	id := created.IDs[0]
	require.Equal(t, minutes{"image": 55, "rebuild": 45},
		finish(s.Rebuild(ctx, member, id, compute.RebuildSpec{ImageID: addImage(20)})))
	require.Equal(t, minutes{"image": 19, "rescue": 9}, finish(s.Rescue(ctx, member, id, addImage(2), "", false)))
	require.Equal(t, minutes{"unrescue": 2}, finish(s.Unrescue(ctx, member, id)))
	_, err = s.Snapshot(ctx, member, id, compute.SnapshotSpec{Name: "s"})
	require.Equal(t, minutes{"snapshot": 100, "upload": 140}, finish(err))

	require.Subset(t, finish(s.Shelve(ctx, member, id)), minutes{"snapshot": 100, "upload": 140})
	shelved := *images.GetImage(core.Stale(), instances.GetInstance(core.Stale(), id).ShelvedImageID)
	shelved.VirtualSize = 30 << 30
	apitest.Propose(t, core, images.ImageUpsert, &images.ImageUpsertRequest{Image: shelved})
	require.Equal(t, minutes{"image": 75, "spawn": 65}, finish(s.Unshelve(ctx, member, id, nil)))

	rd := core.Stale()
	_, err = commands.OperationCreate.Propose(ctx, core,
		compute.MoveRequest(rd, member, instances.GetInstance(rd, id), instances.OpMigrate, s.Time()))
	require.Subset(t, finish(err), minutes{instances.StepExport: 140, instances.StepImport: 140, instances.StepBoot: 5})
}

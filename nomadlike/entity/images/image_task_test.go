package images_test

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm/fsmtest"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

func TestImageTasks(t *testing.T) {
	t.Parallel()
	w, ctx := fsmtest.New(), context.Background()
	_, err := images.ImageCreate.Propose(ctx, w, &images.ImageCreateRequest{
		Image: images.Image{ID: "i", ProjectID: "p", Status: images.ImageQueued}})
	require.NoError(t, err)
	image := func() *images.Image { return images.GetImage(w.Store.Snapshot(), "i") }
	task := func() *images.ImageTask { return images.GetImageTask(w.Store.Snapshot(), "t") }
	begin := func(index uint64, limits images.ImageLimits) error {
		i := image().Copy()
		i.Status, i.TaskID = images.ImageImporting, "t"
		_, err := images.ImageImportBegin.Propose(ctx, w, &images.ImageImportRequest{
			Image: *i, IfIndex: index, Limits: limits,
			Task: images.ImageTask{ID: "t", ImageID: "i", Status: images.ImageTaskPending, ServerID: "s1", CreatedAt: 5,
				ExpireAfter: int64(time.Hour)}})
		return err
	}
	require.True(t, structs.IsKind(begin(99, nil), structs.KindConflict))
	require.True(t, structs.IsKind(begin(image().ModifyIndex, images.ImageLimits{images.ImageCountUploading: 0}),
		structs.KindTooLarge))
	require.Nil(t, task())
	require.NoError(t, begin(image().ModifyIndex, images.ImageLimits{
		images.ImageCountUploading: 1, images.ImageSizeTotal: 0}))
	require.True(t, structs.IsKind(begin(image().ModifyIndex, nil), structs.KindConflict), "there is such a task")

	claim := func(attempt int, s structs.ServerID) error {
		_, err := images.ImageTaskClaim.Propose(ctx, w, &images.ImageTaskClaimRequest{
			ID: "t", Attempt: attempt, ServerID: s, Now: 6})
		return err
	}
	require.NoError(t, claim(0, "s1"))
	require.True(t, structs.IsKind(claim(0, "s2"), structs.KindForbidden), "somebody was first")
	require.NoError(t, claim(1, "s2"))
	require.Equal(t, []any{images.ImageTaskProcessing, structs.ServerID("s2"), 2, structs.Time(6)},
		[]any{task().Status, task().ServerID, task().Attempt, task().UpdatedAt})
	write := func(attempt int, status images.ImageTaskStatus, edit func(*images.Image),
		limits images.ImageLimits) error {
		r := &images.ImageTaskWriteRequest{ID: "t", Attempt: attempt, Status: status, Message: "m", Limits: limits,
			Now: 7}
		if edit != nil {
			i := image().Copy()
			edit(i)
			r.Image, r.IfIndex = i, image().ModifyIndex
		}
		_, err := images.ImageTaskWrite.Propose(ctx, w, r)
		return err
	}
	stage := func(i *images.Image) { i.Size, i.SHA512 = 3<<20, "sum" }
	require.True(t, structs.IsKind(write(1, images.ImageTaskProcessing, stage, nil), structs.KindForbidden),
		"the claim was taken over")
	require.True(t, structs.IsKind(write(2, images.ImageTaskProcessing, stage, images.ImageLimits{
		images.ImageStageTotal: 2}), structs.KindTooLarge))
	require.Empty(t, image().SHA512)
	require.NoError(t, write(2, images.ImageTaskProcessing, stage, images.ImageLimits{images.ImageStageTotal: 3}))
	rd := w.Store.Snapshot()
	require.NotNil(t, images.ImageWithBytes(rd, "sum"), "staged bytes are needed")
	require.EqualValues(t, 3, images.GetImageUsage(rd, "p")[images.ImageStageTotal])
	require.Equal(t, []structs.ImageTaskID{"t"}, ids(images.OpenImageTasks(rd)))
	arrive := func(i *images.Image) { i.Status, i.Stores, i.TaskID = images.ImageActive, []string{"far"}, "" }
	require.True(t, structs.IsKind(write(2, images.ImageTaskSuccess, arrive, images.ImageLimits{
		images.ImageSizeTotal: 2}), structs.KindTooLarge))
	require.NoError(t, write(2, images.ImageTaskSuccess, arrive, images.ImageLimits{images.ImageSizeTotal: 3}))
	rd = w.Store.Snapshot()
	require.Nil(t, images.ImageWithBytes(rd, "sum"), "they lie elsewhere")
	require.Equal(t, structs.Time(7).Add(time.Hour), task().ExpiresAt)
	require.Empty(t, ids(images.OpenImageTasks(rd)))
	require.Equal(t, []structs.ImageTaskID{"t"}, ids(images.ImageTasksOf(rd, "i")))
	require.True(t, structs.IsKind(claim(2, "s1"), structs.KindForbidden), "it has ended")
	require.True(t, structs.IsKind(write(2, images.ImageTaskFailure, nil, nil), structs.KindForbidden))

	_, err = images.ImageTaskCreate.Propose(ctx, w, &images.ImageTaskCreateRequest{
		Task: images.ImageTask{ID: "open", Status: images.ImageTaskPending}})
	require.NoError(t, err)
	_, err = images.ImageTaskCreate.Propose(ctx, w, &images.ImageTaskCreateRequest{Task: images.ImageTask{ID: "open"}})
	require.True(t, structs.IsKind(err, structs.KindConflict))
	_, err = images.ImageTaskReap.Propose(ctx, w, &images.ImageTaskReapRequest{
		IDs: []structs.ImageTaskID{"t", "open", "none"}})
	require.NoError(t, err)
	require.Equal(t, []structs.ImageTaskID{"open"}, ids(images.ImageTasks(w.Store.Snapshot())),
		"what is to be done stays")
}

func ids(tasks func(func(*images.ImageTask) bool)) []structs.ImageTaskID {
	var out []structs.ImageTaskID
	for t := range tasks {
		out = append(out, t.ID)
	}
	slices.Sort(out)
	return out
}

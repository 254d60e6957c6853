package commands_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
)

// Limits that were written whole (quota-set) stay as they are when some of them are set, and a
// user's hold beside them.
func TestQuotaUpdateKeepsWhatWasThere(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1)
	ctx := context.Background()
	whole := settings.DefaultQuotaLimits()
	whole.Cores, whole.KeyPairs = 7, 3
	_, err := instances.QuotaSet.Propose(ctx, w, &instances.QuotaSetRequest{
		Quota: instances.Quota{ProjectID: "p", Limits: whole}})
	require.NoError(t, err)
	_, err = instances.QuotaUpdate.Propose(ctx, w, &instances.QuotaUpdateRequest{
		ProjectID: "p", Set: map[string]int64{"instances": 4}})
	require.NoError(t, err)
	_, err = instances.QuotaUpdate.Propose(ctx, w, &instances.QuotaUpdateRequest{
		ProjectID: "p", UserID: "u", Set: map[string]int64{"instances": 2}})
	require.NoError(t, err)
	_, err = instances.QuotaClassUpdate.Propose(ctx, w, &instances.QuotaClassUpdateRequest{
		Name: "default", Set: map[string]int64{"cores": 99, "instances": 98}})
	require.NoError(t, err)
	r := w.Store.Snapshot()
	want := whole
	want.Instances = 4
	require.Equal(t, want, instances.GetQuotaLimits(r, "p"))
	want.Instances = 2
	require.Equal(t, want, instances.UserQuotaLimits(r, "p", "u"))
	require.EqualValues(t, 98, instances.GetQuotaLimits(r, "q").Instances)
	require.EqualValues(t, 99, instances.GetQuotaLimits(r, "q").Cores)

	// Equal logs give equal states, and a snapshot holds what is new.
	require.Equal(t, w.Bytes(t), w.Replay(t))
	_, err = instances.QuotaDelete.Propose(ctx, w, &instances.QuotaDeleteRequest{ProjectID: "p", UserID: "u"})
	require.NoError(t, err)
	require.EqualValues(t, 4, instances.UserQuotaLimits(w.Store.Snapshot(), "p", "u").Instances)
	_, err = instances.QuotaDelete.Propose(ctx, w, &instances.QuotaDeleteRequest{ProjectID: "p"})
	require.NoError(t, err)
	require.EqualValues(t, 98, instances.GetQuotaLimits(w.Store.Snapshot(), "p").Instances)
}

// A user's limit holds in the transaction that makes instances: what others of the project use does
// not count, what the user's deleted ones used neither.
func TestUserQuota(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1)
	_, err := instances.QuotaUpdate.Propose(context.Background(), w, &instances.QuotaUpdateRequest{
		ProjectID: "p", UserID: "u", Set: map[string]int64{"instances": 2, "ram": 1024}})
	require.NoError(t, err)
	ids, err := w.create(2)
	require.NoError(t, err)
	_, err = w.create(1)
	require.EqualError(t, err, "Quota exceeded for instances, ram: Requested 1, 512, but already used 2, 1024 of "+
		"2, 1024 instances, ram")
	w.settle()
	_, err = w.start(ids[0], instances.OpDelete)
	require.NoError(t, err)
	w.settle()
	_, err = w.create(1)
	require.NoError(t, err)
	w.settle()
	w.check()
}

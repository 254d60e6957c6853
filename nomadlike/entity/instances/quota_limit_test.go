package instances_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm/fsmtest"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Compute's quotas read Keystone's limits: registered ones before classes and settings, a project's
// before its quota set, the cluster's region before all regions.
func TestQuotasReadLimits(t *testing.T) {
	t.Parallel()
	w := fsmtest.New()
	require.NoError(t, fsmtest.Propose(w, settings.ClusterSettingsSet, &settings.ClusterSettingsRequest{
		Settings: settings.ClusterSettings{Region: "here", DefaultQuota: settings.DefaultQuotaLimits()}}))
	require.NoError(t, fsmtest.Propose(w, identities.DomainWrite, &identities.DomainWriteRequest{
		Domain: identities.Domain{ID: "d", Name: "d", Enabled: true}}))
	for _, id := range []structs.ProjectID{"p", "q"} {
		require.NoError(t, fsmtest.Propose(w, identities.ProjectWrite, &identities.ProjectWriteRequest{
			Project: identities.Project{ID: id, DomainID: "d", Name: string(id)}}))
	}
	require.NoError(t, fsmtest.Propose(w, identities.RegionWrite, &identities.RegionWriteRequest{
		Region: identities.Region{ID: "there"}}))
	limit := func(p structs.ProjectID) int64 {
		r := w.Store.Snapshot()
		require.Equal(t, instances.GetQuotaLimits(r, p).Instances, instances.QuotaValues(r, p, "")["instances"],
			"what is shown is what holds")
		return instances.GetQuotaLimits(r, p).Instances
	}
	require.EqualValues(t, 10, limit("p"))
	require.NoError(t, fsmtest.Propose(w, instances.QuotaClassUpdate, &instances.QuotaClassUpdateRequest{
		Name: "default", Set: map[string]int64{"instances": 11, "cores": 12}}))
	require.EqualValues(t, 11, limit("p"))
	register := func(id, region, resource string, n int64) {
		require.NoError(t, fsmtest.Propose(w, identities.RegisteredLimitsWrite,
			&identities.RegisteredLimitsWriteRequest{
				Limits: []identities.RegisteredLimit{
					{ID: id, ServiceID: identities.ComputeServiceID, RegionID: region, Resource: resource,
						Default: n}}}))
	}
	register("1", "", "servers", 7)
	require.EqualValues(t, 7, limit("p"))
	require.EqualValues(t, 12, instances.GetQuotaLimits(w.Store.Snapshot(), "p").Cores)
	register("2", "there", "servers", 1)
	require.EqualValues(t, 7, limit("p"), "of another region")
	register("3", "here", "servers", 8)
	require.EqualValues(t, 8, limit("p"))
	register("4", "", "class:VCPU", 2)
	require.EqualValues(t, 2, instances.GetQuotaLimits(w.Store.Snapshot(), "p").Cores)
	register("5", "", "unknown", 2)
	require.NoError(t, fsmtest.Propose(w, instances.QuotaUpdate, &instances.QuotaUpdateRequest{
		ProjectID: "p", Set: map[string]int64{"instances": 9}, Force: true}))
	require.EqualValues(t, 9, limit("p"), "a project's own quota set is more than a default")
	require.NoError(t, fsmtest.Propose(w, identities.LimitsWrite, &identities.LimitsWriteRequest{
		Limits: []identities.Limit{{ID: "l", RegisteredID: "3", ProjectID: "p", Value: -1}}}))
	require.EqualValues(t, -1, limit("p"))
	require.EqualValues(t, 8, limit("q"))
	require.NoError(t, fsmtest.Propose(w, identities.LimitDelete, &identities.LimitDeleteRequest{ID: "l"}))
	require.EqualValues(t, 9, limit("p"))
	require.Equal(t, structs.KindNotFound,
		structs.KindOf(fsmtest.Propose(w, identities.LimitDelete, &identities.LimitDeleteRequest{ID: "l"})))
}

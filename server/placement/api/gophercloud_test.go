package api

import (
	"net/http/httptest"
	"testing"

	"github.com/gophercloud/gophercloud/v2"
	"github.com/gophercloud/gophercloud/v2/openstack/placement/v1/allocationcandidates"
	"github.com/gophercloud/gophercloud/v2/openstack/placement/v1/allocations"
	"github.com/gophercloud/gophercloud/v2/openstack/placement/v1/resourceclasses"
	"github.com/gophercloud/gophercloud/v2/openstack/placement/v1/resourceproviders"
	"github.com/gophercloud/gophercloud/v2/openstack/placement/v1/traits"
	"github.com/gophercloud/gophercloud/v2/openstack/placement/v1/usages"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike"
)

func TestGophercloud(t *testing.T) {
	t.Parallel()
	w, ctx := newWorld(t), t.Context()
	server := httptest.NewServer(w.handler)
	defer server.Close()
	c := &gophercloud.ServiceClient{ProviderClient: &gophercloud.ProviderClient{TokenID: "admin"},
		Endpoint: server.URL + "/placement/", Type: "placement", Microversion: "1.39"}

	require.NoError(t, traits.Create(ctx, c, "CUSTOM_FAST").ExtractErr())
	require.NoError(t, resourceclasses.Create(ctx, c, resourceclasses.CreateOpts{Name: "CUSTOM_SLOT"}).ExtractErr())
	p, err := resourceproviders.Create(ctx, c,
		resourceproviders.CreateOpts{Name: "card", ParentProviderUUID: string(w.host.ID)}).Extract()
	require.NoError(t, err)
	set, err := resourceproviders.UpdateInventories(ctx, c, p.UUID, resourceproviders.UpdateInventoriesOpts{
		ResourceProviderGeneration: p.Generation, Inventories: map[string]resourceproviders.Inventory{
			"CUSTOM_SLOT": {Total: 4, MinUnit: 1, MaxUnit: 4, StepSize: 1, AllocationRatio: 1}}}).Extract()
	require.NoError(t, err)
	fast := resourceproviders.UpdateTraitsOpts{ResourceProviderGeneration: set.ResourceProviderGeneration,
		Traits: []string{"CUSTOM_FAST"}}
	require.NoError(t, resourceproviders.UpdateTraits(ctx, c, p.UUID, fast).Err)
	require.True(t, gophercloud.ResponseCodeIs(resourceproviders.UpdateTraits(ctx, c, p.UUID, fast).Err, 409))

	page, err := allocationcandidates.List(c, allocationcandidates.ListOpts{Resources: "VCPU:1,CUSTOM_SLOT:3",
		Required: []string{"CUSTOM_FAST"}}).AllPages(ctx)
	require.NoError(t, err)
	found, err := allocationcandidates.ExtractAllocationCandidates(page)
	require.NoError(t, err)
	require.Len(t, found.AllocationRequests, 1)

	consumer := nomadlike.NewUUID()
	require.NoError(t, allocations.Update(ctx, c, consumer, allocations.UpdateOpts{ProjectID: "p", UserID: "u",
		ConsumerType: "JOB", Allocations: map[string]allocations.ProviderAllocationsOpts{
			p.UUID: {Resources: map[string]int{"CUSTOM_SLOT": 3}}}}).ExtractErr())
	used, err := resourceproviders.GetUsages(ctx, c, p.UUID).Extract()
	require.NoError(t, err)
	require.Equal(t, map[string]int{"CUSTOM_SLOT": 3}, used.Usages)
	_, err = usages.Get(ctx, c, usages.GetOpts{ProjectID: "p"}).Extract()
	require.NoError(t, err)

	require.NoError(t, allocations.Delete(ctx, c, consumer).ExtractErr())
	require.NoError(t, resourceproviders.Delete(ctx, c, p.UUID).ExtractErr())
	require.NoError(t, resourceclasses.Delete(ctx, c, "CUSTOM_SLOT").ExtractErr())
	require.NoError(t, traits.Delete(ctx, c, "CUSTOM_FAST").ExtractErr())
}

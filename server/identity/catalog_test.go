package identity_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/identity"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

func unchanged[T any](*T) error { return nil }

// The methods authorize their caller themselves, because callers in Go have no route that does.
func TestCatalogIsChangedByAdministratorsOnly(t *testing.T) {
	t.Parallel()
	s, core, admin, member := newService(t)
	ctx := t.Context()
	endpoint := identity.EndpointChange{Apply: unchanged[identities.Endpoint]}
	withoutResult := func(_ any, err error) error { return err }
	changes := map[string]func(policy.Caller) error{
		"CreateRegion": func(c policy.Caller) error {
			return withoutResult(s.CreateRegion(ctx, c, unchanged))
		},
		"UpdateRegion": func(c policy.Caller) error {
			return withoutResult(s.UpdateRegion(ctx, c, "none", unchanged))
		},
		"DeleteRegion": func(c policy.Caller) error { return s.DeleteRegion(ctx, c, "none") },
		"CreateCatalogService": func(c policy.Caller) error {
			return withoutResult(s.CreateCatalogService(ctx, c, unchanged))
		},
		"UpdateCatalogService": func(c policy.Caller) error {
			return withoutResult(s.UpdateCatalogService(ctx, c, "none", unchanged))
		},
		"DeleteCatalogService": func(c policy.Caller) error { return s.DeleteCatalogService(ctx, c, "none") },
		"CreateEndpoint": func(c policy.Caller) error {
			return withoutResult(s.CreateEndpoint(ctx, c, endpoint))
		},
		"UpdateEndpoint": func(c policy.Caller) error {
			return withoutResult(s.UpdateEndpoint(ctx, c, "", "none", endpoint))
		},
		"DeleteEndpoint": func(c policy.Caller) error { return s.DeleteEndpoint(ctx, c, "none") },
		"CreateEndpointGroup": func(c policy.Caller) error {
			return withoutResult(s.CreateEndpointGroup(ctx, c, unchanged))
		},
		"UpdateEndpointGroup": func(c policy.Caller) error {
			return withoutResult(s.UpdateEndpointGroup(ctx, c, "none", unchanged))
		},
		"DeleteEndpointGroup": func(c policy.Caller) error { return s.DeleteEndpointGroup(ctx, c, "none") },
		"AddEndpointFilter": func(c policy.Caller) error {
			return s.AddEndpointFilter(ctx, c, identities.EndpointFilter{EndpointID: "none"})
		},
		"RemoveEndpointFilter": func(c policy.Caller) error {
			return s.RemoveEndpointFilter(ctx, c, identities.EndpointFilter{GroupID: "none"})
		},
		"CreatePolicy": func(c policy.Caller) error {
			return withoutResult(s.CreatePolicy(ctx, c, unchanged))
		},
		"UpdatePolicy": func(c policy.Caller) error {
			return withoutResult(s.UpdatePolicy(ctx, c, "none", unchanged))
		},
		"DeletePolicy": func(c policy.Caller) error { return s.DeletePolicy(ctx, c, "none") },
		"CreateLimits": func(c policy.Caller) error {
			return withoutResult(s.CreateLimits(ctx, c, []identity.NewLimit{{}}))
		},
		"UpdateLimit": func(c policy.Caller) error {
			return withoutResult(s.UpdateLimit(ctx, c, "none", func(*identities.Limit) {}))
		},
		"DeleteLimit": func(c policy.Caller) error { return s.DeleteLimit(ctx, c, "none") },
		"CreateRegisteredLimits": func(c policy.Caller) error {
			return withoutResult(s.CreateRegisteredLimits(ctx, c, []identities.RegisteredLimit{{}}))
		},
		"UpdateRegisteredLimit": func(c policy.Caller) error {
			return withoutResult(s.UpdateRegisteredLimit(ctx, c, "none", func(*identities.RegisteredLimit) {}))
		},
		"DeleteRegisteredLimit": func(c policy.Caller) error { return s.DeleteRegisteredLimit(ctx, c, "none") },
		"CreateImpliedRole":     func(c policy.Caller) error { return s.CreateImpliedRole(ctx, c, "none", "none") },
		"DeleteImpliedRole":     func(c policy.Caller) error { return s.DeleteImpliedRole(ctx, c, "none", "none") },
		"DeleteAccessRule": func(c policy.Caller) error {
			return s.DeleteAccessRule(ctx, c, admin.UserID, "none")
		},
	}
	before := core.Stale().Index()
	for name, change := range changes {
		require.True(t, structs.IsKind(change(member), structs.KindForbidden), "%s allows a member", name)
		require.Equal(t, before, core.Stale().Index(), "%s changed the state for a refused caller", name)
		require.False(t, structs.IsKind(change(admin), structs.KindForbidden), "%s refuses an administrator", name)
		before = core.Stale().Index()
	}
}

// An endpoint may name a region that does not exist only if the caller asks to create it.
func TestEndpointCreatesRegion(t *testing.T) {
	t.Parallel()
	s, core, admin, _ := newService(t)
	service, err := s.CreateCatalogService(t.Context(), admin, func(x *identities.CatalogService) error {
		x.Type = "backup"
		return nil
	})
	require.NoError(t, err)
	values := identity.EndpointChange{Apply: func(x *identities.Endpoint) error {
		x.ServiceID, x.Interface, x.URL, x.RegionID = service.ID, "public", "http://backup", "north"
		return nil
	}}
	_, err = s.CreateEndpoint(t.Context(), admin, values)
	require.ErrorContains(t, err, "endpoint region_id")
	values.CreateRegion = true
	x, err := s.CreateEndpoint(t.Context(), admin, values)
	require.NoError(t, err)
	require.NotNil(t, identities.GetRegion(core.Stale(), "north"))
	require.Equal(t, "http://backup", identities.GetEndpoint(core.Stale(), x.ID).URL)
}

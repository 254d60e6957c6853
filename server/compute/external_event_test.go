package compute_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

func TestExternalEvents(t *testing.T) {
	t.Parallel()
	s, core := newService(t)
	created, err := s.Create(t.Context(), member, spec)
	require.NoError(t, err)
	core.Drive(nil)
	id, off := created.IDs[0], "POWER_OFF"
	events := []compute.ExternalEvent{{Name: "network-changed", InstanceID: "unknown"},
		{Name: "power-update", InstanceID: id}, {Name: "power-update", InstanceID: id, Tag: &off}}

	_, err = s.ExternalEvents(t.Context(), member, events)
	require.Equal(t, structs.KindForbidden, structs.KindOf(err))
	require.Equal(t, instances.VMActive, instances.GetInstance(core.Stale(), id).VM)

	neutron := policy.Caller{Authenticated: true, UserID: "neutron", ProjectID: "services", Roles: []string{"service"}}
	rejected, err := s.ExternalEvents(t.Context(), neutron, events)
	require.NoError(t, err)
	require.Len(t, rejected, 3)
	require.Equal(t, structs.KindNotFound, structs.KindOf(rejected[0]))
	require.Equal(t, structs.KindInvalid, structs.KindOf(rejected[1]), "the tag is missing")
	require.NoError(t, rejected[2])
	require.Equal(t, instances.VMStopped, instances.GetInstance(core.Stale(), id).VM)
}

func TestConsoleTokenNeedsAdministrator(t *testing.T) {
	t.Parallel()
	s, _ := newService(t)
	_, err := s.ConsoleToken(t.Context(), member, "unknown")
	require.Equal(t, structs.KindForbidden, structs.KindOf(err))
	admin := policy.Caller{Authenticated: true, UserID: "root", Roles: []string{"admin"}}
	_, err = s.ConsoleToken(t.Context(), admin, "unknown")
	require.Equal(t, structs.KindNotFound, structs.KindOf(err))
}

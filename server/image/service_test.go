package image

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/coretest"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

func caller(project structs.ProjectID, roles ...string) policy.Caller {
	return policy.Caller{Authenticated: true, UserID: "u", ProjectID: project, Roles: roles}
}

func TestCallersNeedTheirRoles(t *testing.T) {
	t.Parallel()
	s, ctx := New(coretest.New(), Options{}), t.Context()
	member, reader, stranger := caller("p1", "member", "reader"), caller("p1", "reader"),
		caller("p2", "member", "reader")
	rename := []Change{{Op: Replace, Name: "name", Value: "renamed"}}

	_, err := s.Create(ctx, reader, "", map[string]any{"name": "a"})
	require.True(t, structs.IsKind(err, structs.KindForbidden), "create as a reader: %v", err)
	i, err := s.Create(ctx, member, "", map[string]any{"name": "a", "visibility": "private", "os": "linux"})
	require.NoError(t, err)

	for name, c := range map[string]struct {
		caller policy.Caller
		kind   structs.Kind
	}{
		"reader of the project":     {reader, structs.KindForbidden},
		"member of another project": {stranger, structs.KindNotFound},
		"no token":                  {policy.Caller{}, structs.KindNotFound},
	} {
		_, err := s.Update(ctx, c.caller, i.ID, rename)
		require.True(t, structs.IsKind(err, c.kind), "update: %s: %v", name, err)
		err = s.Delete(ctx, c.caller, i.ID)
		require.True(t, structs.IsKind(err, c.kind), "delete: %s: %v", name, err)
		err = s.Upload(ctx, c.caller, i.ID, "", Data{})
		require.True(t, structs.IsKind(err, c.kind), "upload: %s: %v", name, err)
	}
	now, err := s.Show(ctx, reader, i.ID)
	require.NoError(t, err)
	require.Equal(t, "a", now.Name)
}

func TestUpdateMakesAllChangesOrNone(t *testing.T) {
	t.Parallel()
	s, ctx, member := New(coretest.New(), Options{}), t.Context(), caller("p1", "member", "reader")
	i, err := s.Create(ctx, member, "", map[string]any{"name": "a"})
	require.NoError(t, err)
	rename := Change{Op: Replace, Name: "name", Value: "renamed"}
	for kind, bad := range map[structs.Kind]Change{
		structs.KindForbidden: {Op: Replace, Name: "owner", Value: "p2"},
		structs.KindConflict:  {Op: Remove, Name: "missing"},
		structs.KindInvalid:   {Op: Replace, Name: "min_disk", Value: "1"},
	} {
		_, err := s.Update(ctx, member, i.ID, []Change{rename, bad})
		require.True(t, structs.IsKind(err, kind), "%+v: %v", bad, err)
	}
	now, err := s.Show(ctx, member, i.ID)
	require.NoError(t, err)
	require.Equal(t, "a", now.Name)
	now, err = s.Update(ctx, member, i.ID, []Change{rename, {Op: Add, Name: "min_disk", Value: int64(1)}})
	require.NoError(t, err)
	require.Equal(t, []any{"renamed", int64(1)}, []any{now.Name, now.MinDiskGiB})
}

// racingCore calls race once, before the first write.
type racingCore struct {
	*coretest.Core
	race func()
}

func (c *racingCore) Propose(ctx context.Context, typ fsm.Type, body []byte) (uint64, any, error) {
	if race := c.race; race != nil {
		c.race = nil
		race()
	}
	return c.Core.Propose(ctx, typ, body)
}

func TestUpdateAuthorizesTheVersionThatItWrites(t *testing.T) {
	t.Parallel()
	core := &racingCore{Core: coretest.New()}
	s, ctx, member, admin := New(core, Options{}), t.Context(), caller("p1", "member", "reader"), caller("p0", "admin")
	i, err := s.Create(ctx, member, "", map[string]any{"name": "a", "visibility": "private"})
	require.NoError(t, err)
	core.race = func() {
		_, err := s.Update(ctx, admin, i.ID, []Change{{Op: Replace, Name: "owner", Value: "p2"}})
		require.NoError(t, err)
	}
	_, err = s.Update(ctx, member, i.ID, []Change{{Op: Replace, Name: "name", Value: "renamed"}})
	require.True(t, structs.IsKind(err, structs.KindNotFound), "the image belongs to another project: %v", err)
	require.Equal(t, "a", images.GetImage(core.Stale(), i.ID).Name)
}

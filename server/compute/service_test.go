package compute_test

import (
	"context"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/coretest"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

var (
	member = policy.Caller{Authenticated: true, UserID: "alice", ProjectID: "p1", Roles: []string{"member", "reader"},
		RequestID: "req-1"}
	reader   = policy.Caller{Authenticated: true, UserID: "rita", ProjectID: "p1", Roles: []string{"reader"}}
	stranger = policy.Caller{Authenticated: true, UserID: "bob", ProjectID: "p2", Roles: []string{"member", "reader"}}
)

var spec = compute.CreateSpec{Name: "My VM", FlavorID: "1", ImageID: "70a599e0-31e7-49b7-b260-868f441e862b"}

func newService(t *testing.T) (*compute.Service, *coretest.Core) {
	t.Helper()
	core := coretest.New()
	core.AddHost("host-1")
	_, err := instances.FlavorCreate.Propose(t.Context(), core, &instances.FlavorCreateRequest{
		Flavor: instances.Flavor{ID: "1", Name: "tiny", VCPUs: 1, MemoryMiB: 64, RootGiB: 1, RxTxFactor: 1,
			Public: true}})
	require.NoError(t, err)
	_, err = images.ImageUpsert.Propose(t.Context(), core, &images.ImageUpsertRequest{Create: true, Image: images.Image{
		ID: structs.ImageID(spec.ImageID), Status: images.ImageActive, Visibility: "public", Size: 1}})
	require.NoError(t, err)
	return compute.New(core, compute.Options{}, compute.Services{}), core
}

func count(core *coretest.Core) int { return len(slices.Collect(instances.AllInstances(core.Stale()))) }

// leaderReads counts the reads for which a server would ask its leader.
type leaderReads struct {
	*coretest.Core
	n int
}

func (c *leaderReads) Read(ctx context.Context) (state.Reader, error) {
	if scope := nomadlike.ReadScopeOf(ctx); !scope.Current() {
		scope.RecordRead()
		c.n++
	}
	return c.Core.Read(ctx)
}

func TestCreateAsksTheLeaderOnce(t *testing.T) {
	t.Parallel()
	_, core := newService(t)
	reads := &leaderReads{Core: core}
	_, err := compute.New(reads, compute.Options{}, compute.Services{}).Create(t.Context(), member, spec)
	require.NoError(t, err)
	require.Equal(t, 1, reads.n)
}

func TestCreateStopAndDelete(t *testing.T) {
	t.Parallel()
	s, core := newService(t)
	several := spec
	several.MaxCount = 2
	created, err := s.Create(t.Context(), member, several)
	require.NoError(t, err)
	require.Len(t, created.IDs, 2)
	core.Drive(nil)

	id := created.IDs[0]
	_, ins, err := s.Instance(t.Context(), member, compute.RuleStop, id)
	require.NoError(t, err)
	require.Equal(t, "My VM-1", ins.Name)
	require.Equal(t, "my-vm-1", ins.Hostname)
	require.Equal(t, instances.VMActive, ins.VM)

	require.NoError(t, s.Stop(t.Context(), member, id))
	core.Drive(nil)
	require.Equal(t, instances.VMStopped, instances.GetInstance(core.Stale(), id).VM)
	require.Equal(t, structs.KindConflict, structs.KindOf(s.Stop(t.Context(), member, id)), "it is stopped already")

	require.NoError(t, s.Delete(t.Context(), member, id))
	core.Drive(nil)
	require.Equal(t, structs.KindNotFound, structs.KindOf(s.Start(t.Context(), member, id)))
}

func TestServiceAuthorizesItsCallers(t *testing.T) {
	t.Parallel()
	s, core := newService(t)
	for name, caller := range map[string]policy.Caller{"without a token": {}, "with the role reader": reader} {
		_, err := s.Create(t.Context(), caller, spec)
		require.Equal(t, structs.KindForbidden, structs.KindOf(err), name)
	}
	forced := spec
	forced.Zone = "nova:host-1"
	_, err := s.Create(t.Context(), member, forced)
	require.Equal(t, structs.KindForbidden, structs.KindOf(err), "only administrators choose a host")
	require.Zero(t, count(core))

	created, err := s.Create(t.Context(), member, spec)
	require.NoError(t, err)
	core.Drive(nil)
	id := created.IDs[0]
	require.Equal(t, structs.KindForbidden, structs.KindOf(s.Stop(t.Context(), reader, id)))
	require.Equal(t, structs.KindNotFound, structs.KindOf(s.Stop(t.Context(), stranger, id)),
		"instances of other projects are hidden")
	require.Equal(t, structs.KindForbidden, structs.KindOf(s.Evacuate(t.Context(), member, id, compute.EvacuateSpec{})))
	require.Equal(t, instances.VMActive, instances.GetInstance(core.Stale(), id).VM)
}

// TestCreateIsAllOrNothing: the default quota allows ten instances.
func TestCreateIsAllOrNothing(t *testing.T) {
	t.Parallel()
	s, core := newService(t)
	many := spec
	many.MinCount = 11
	_, err := s.Create(t.Context(), member, many)
	require.Equal(t, structs.KindQuota, structs.KindOf(err))
	require.Zero(t, count(core))

	many.MinCount, many.MaxCount = 2, 50
	created, err := s.Create(t.Context(), member, many)
	require.NoError(t, err)
	require.Len(t, created.IDs, 10)
	require.Equal(t, 10, count(core))
}

func TestCreateChecksBounds(t *testing.T) {
	t.Parallel()
	s, core := newService(t)
	full := spec
	full.Name, full.Hostname = strings.Repeat("ä", 255), strings.Repeat("a", 255)
	full.Tags, full.UserData = slices.Repeat([]string{strings.Repeat("ä", 60)}, 50), make([]byte, 49149)
	full.Metadata = map[string]string{"a:b": full.Name}
	for name, change := range map[string]func(*compute.CreateSpec){
		"empty name":     func(c *compute.CreateSpec) { c.Name = "" },
		"long name":      func(c *compute.CreateSpec) { c.Name += "a" },
		"description":    func(c *compute.CreateSpec) { c.Description = new("a\x00") },
		"host name":      func(c *compute.CreateSpec) { c.Hostname = "a b" },
		"user data":      func(c *compute.CreateSpec) { c.UserData = make([]byte, 49150) },
		"51 tags":        func(c *compute.CreateSpec) { c.Tags = slices.Repeat([]string{"a"}, 51) },
		"tag":            func(c *compute.CreateSpec) { c.Tags = []string{"a,b"} },
		"certificates":   func(c *compute.CreateSpec) { c.TrustedCerts = slices.Repeat([]string{"a"}, 51) },
		"metadata key":   func(c *compute.CreateSpec) { c.Metadata = map[string]string{"a/b": ""} },
		"metadata value": func(c *compute.CreateSpec) { c.Metadata = map[string]string{"a": c.Name + "a"} },
	} {
		wrong := full
		change(&wrong)
		_, err := s.Create(t.Context(), member, wrong)
		require.Equal(t, structs.KindInvalid, structs.KindOf(err), name)
	}
	require.Zero(t, count(core))
	_, err := s.Create(t.Context(), member, full)
	require.NoError(t, err)
}

func TestInstancesListsOnlyThoseOfTheCaller(t *testing.T) {
	t.Parallel()
	s, _ := newService(t)
	several := spec
	several.MaxCount = 3
	own, err := s.Create(t.Context(), member, several)
	require.NoError(t, err)
	foreign, err := s.Create(t.Context(), stranger, spec)
	require.NoError(t, err)
	list := func(caller policy.Caller, q compute.InstanceQuery) (ids []structs.InstanceID, err error) {
		q.SortKeys, q.SortDirs, q.Limit = []string{"display_name"}, []string{"asc"}, 10
		_, found, err := s.Instances(t.Context(), caller, q)
		for _, i := range found {
			ids = append(ids, i.ID)
		}
		return ids, err
	}
	ids, err := list(reader, compute.InstanceQuery{Filters: map[string]string{"project_id": "p2", "host": "none"}})
	require.NoError(t, err)
	require.Equal(t, own.IDs, ids, "the filters of administrators are ignored")
	ids, err = list(reader, compute.InstanceQuery{Marker: own.IDs[0], Filters: map[string]string{"name": "-[13]$"}})
	require.NoError(t, err)
	require.Equal(t, own.IDs[2:], ids)

	_, err = list(reader, compute.InstanceQuery{Marker: foreign.IDs[0]})
	require.Equal(t, structs.KindInvalid, structs.KindOf(err))
	_, err = list(member, compute.InstanceQuery{Filters: map[string]string{"all_tenants": "1"}})
	require.Equal(t, structs.KindForbidden, structs.KindOf(err))
	_, err = list(policy.Caller{}, compute.InstanceQuery{})
	require.Equal(t, structs.KindForbidden, structs.KindOf(err))
}

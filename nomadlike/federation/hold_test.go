package federation

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/regions"
	"github.com/kilonova-cloud/kilonova/nomadlike/rpc"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

func held(st state.Reader) bool { return regions.GetHold(st) != nil }

func hasProject(id structs.ProjectID) func(state.Reader) bool {
	return func(st state.Reader) bool { return identities.GetProject(st, id) != nil }
}

// save returns a function that restores the present state.
func (s *site) save() (restore func()) {
	var saved bytes.Buffer
	require.NoError(s.t, s.Stale().Persist(&saved))
	return func() {
		_, err := s.Restore(s.t.Context(), saved.Bytes())
		require.NoError(s.t, err)
	}
}

func TestRestoredAuthorityNeedsConsent(t *testing.T) {
	t.Parallel()
	east, west := newAuthority(t, 1), newSite(t, "west", false)
	require.NoError(t, west.join(east.token("west")))
	require.ErrorContains(t, west.Follow(t.Context()), "is not held")
	restore := east.save()
	for range 2 { // the first consent does not cover a second restore
		require.NoError(t, east.addProject("newer"))
		west.await("the project", hasProject("newer"))
		before := west.Stale()
		restore()
		for i := range 20 {
			require.NoError(t, east.addProject(structs.ProjectID(fmt.Sprint(i))))
		}
		require.True(t, regions.MustHold(before, regions.GetFederation(east.Stale())), "also with a higher serial")
		west.await("the hold", held)
		require.True(t, hasProject("newer")(west.Stale()))
		require.Contains(t, east.Federation.Survey(t.Context())[1].Hold, "newer")
		require.ErrorContains(t, west.CatchUp(t.Context()), "went back")

		require.NoError(t, west.Follow(t.Context()))
		require.False(t, hasProject("newer")(west.Stale()))
	}
}

func TestPromotionOfAHeldRegionLosesNothing(t *testing.T) {
	t.Parallel()
	east := newAuthority(t, 1)
	west, north := newSite(t, "west", false), newSite(t, "north", false)
	require.NoError(t, west.join(east.token("west")))
	require.NoError(t, north.join(east.token("north")))
	restore := east.save()
	require.NoError(t, east.addProject("newer"))
	west.await("the project", hasProject("newer"))
	north.await("the project", hasProject("newer"))
	restore()
	west.await("the hold", held)
	north.await("the hold", held)
	handedOver, err := west.Promote(t.Context())
	require.NoError(t, err)
	require.False(t, handedOver)
	require.NoError(t, west.addProject("newest"))
	for _, s := range []*site{east, west, north} {
		s.await("the identities of west", hasProject("newest"))
		require.True(t, hasProject("newer")(s.Stale()))
		require.False(t, held(s.Stale()))
	}
}

func TestHoldDependsOnLostChanges(t *testing.T) {
	t.Parallel()
	east, west := newAuthority(t, 1), newSite(t, "west", false)
	require.NoError(t, west.join(east.token("west")))
	st := west.Stale()
	source := *regions.GetFederation(st)
	source.Restores = []regions.Restore{{ID: "complete", To: source.Version}}
	require.False(t, regions.MustHold(st, &source))
	source.Restores = nil
	source.Version.Serial--
	require.True(t, regions.MustHold(st, &source), "servers that start from old disks")
}

func TestRegionThatMissedARemoval(t *testing.T) {
	t.Parallel()
	east := newAuthority(t, 1)
	west, north := newSite(t, "west", false), newSite(t, "north", false)
	require.NoError(t, north.join(east.token("north")))
	require.NoError(t, west.join(east.token("west")))
	require.NoError(t, north.CatchUp(t.Context()))
	north.stop()
	require.NoError(t, east.Remove(t.Context(), "west"))
	_, err := west.Promote(t.Context())
	require.NoError(t, err)

	back := New(north.cfg, north.Core)
	back.pool = rpc.NewPool(nil).Regions("north", back.trust)
	defer back.Close()
	back.Survey(t.Context())
	require.Equal(t, "west", back.claims["west"].Version.Authority)
	require.Equal(t, "east", back.source())

	east.stop()
	east.claims = map[string]*status{"north": back.claims["west"]}
	require.Empty(t, east.source(), "a region that has followed the removed one takes no other with it")
}

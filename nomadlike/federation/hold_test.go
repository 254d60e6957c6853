package federation

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/regions"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm/fsmtest"
	"github.com/kilonova-cloud/kilonova/nomadlike/gauges"
	"github.com/kilonova-cloud/kilonova/nomadlike/gauges/gaugestest"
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
			require.NoError(t, east.addProject(structs.ProjectID(fmt.Sprint("other-", i))))
		}
		require.True(t, regions.MustHold(before, regions.GetFederation(east.Stale()), false), "also with a higher serial")
		west.await("the hold", held)
		require.True(t, hasProject("newer")(west.Stale()))
		require.Contains(t, east.Federation.Survey(t.Context())[1].Hold, "newer")
		require.ErrorContains(t, west.CatchUp(t.Context()), "went back")
		require.Contains(t, gaugestest.Lines(gauges.Collector(west.Metrics)), "region_held 1")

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

func TestAuthorityFromOldDisksNeedsConsent(t *testing.T) {
	t.Parallel()
	east, west := newAuthority(t, 1), newSite(t, "west", false)
	require.NoError(t, west.join(east.token("west")))
	disk := east.Stale()
	require.NoError(t, east.addProject("newer"))
	west.await("the project", hasProject("newer"))
	west.stop()
	east.stop()
	holdsAfterStart := func() bool {
		for range 20 {
			require.NoError(t, east.addProject(structs.ProjectID(nomadlike.NewHexID())))
		}
		sent, err := New(east.cfg, east.Core).readOffered(t.Context())
		require.NoError(t, err)
		return regions.MustHold(west.Stale(), regions.GetFederation(sent), false)
	}
	require.False(t, holdsAfterStart(), "with the present disks")
	east.Write(func(tx *state.Txn) {
		for _, table := range state.TablesOf[regions.Federation]() {
			for row := range state.Rows(disk, table) {
				require.NoError(t, row.Write(tx))
			}
		}
	})
	require.True(t, holdsAfterStart())
	require.NoError(t, fsmtest.Propose(east.Core, regions.Offer, &regions.OfferRequest{StartID: "another server"}))
	require.True(t, holdsAfterStart(), "further starts do not hide it")
}

func TestPromotionOfALaggingRegionNeedsConsent(t *testing.T) {
	t.Parallel()
	for _, follow := range []bool{true, false} {
		east := newAuthority(t, 1)
		west, north := newSite(t, "west", false), newSite(t, "north", false)
		require.NoError(t, west.join(east.token("west")))
		require.NoError(t, north.join(east.token("north")))
		lag := north.save()
		require.NoError(t, east.addProject("newer"))
		west.await("the project", hasProject("newer"))
		north.await("the project", hasProject("newer"))
		east.stop()
		lag()
		_, err := north.Promote(t.Context())
		require.NoError(t, err)
		west.await("the hold", held)
		require.Contains(t, regions.GetHold(west.Stale()).Reason, "north went back, and lacks the projects newer")
		require.False(t, regions.MustHold(west.Stale(), regions.GetFederation(north.Stale()), false))
		if follow {
			require.NoError(t, west.Follow(t.Context()))
		} else {
			_, err = west.Promote(t.Context())
			require.NoError(t, err)
			north.await("the project, although north is the lower name", hasProject("newer"))
		}
		require.Equal(t, !follow, hasProject("newer")(west.Stale()))
	}
}

func TestHoldDependsOnLostChanges(t *testing.T) {
	t.Parallel()
	east, west := newAuthority(t, 1), newSite(t, "west", false)
	require.NoError(t, west.join(east.token("west")))
	st := west.Stale()
	source := *regions.GetFederation(st)
	known := slices.Clip(source.Restores)
	source.Restores = append(known, regions.Restore{ID: "complete", To: source.Version})
	require.False(t, regions.MustHold(st, &source, false))
	source.Restores = nil
	require.True(t, regions.MustHold(st, &source, false), "disks from before the first record")
	source.Restores = known
	source.Version.Serial--
	require.True(t, regions.MustHold(st, &source, false), "servers that start from old disks")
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

package federation

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/duty/dutytest"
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

// mustHold compares st with tables that differ, but have all its projects.
func mustHold(st state.Reader, source *regions.Federation) bool {
	return regions.MustHold(st, regions.Comparison{Own: regions.GetFederation(st), Source: source, Differs: true})
}

func heldFor(reason string) func(state.Reader) bool {
	return func(st state.Reader) bool { return held(st) && strings.Contains(regions.GetHold(st).Reason, reason) }
}

func (s *site) promote() (handedOver bool) {
	s.t.Helper()
	handedOver, err := s.Promote(s.t.Context())
	require.NoError(s.t, err)
	return handedOver
}

func (s *site) deleteProject(id structs.ProjectID) {
	require.NoError(s.t, fsmtest.Propose(s.Core, identities.ProjectDelete, &identities.ProjectDeleteRequest{ID: id}))
}

// requireFollows fails unless a new project of the authority arrives without a hold.
func (s *site) requireFollows(authority *site) {
	s.t.Helper()
	id := structs.ProjectID(nomadlike.NewHexID())
	require.NoError(s.t, authority.addProject(id))
	s.await("a new project", func(st state.Reader) bool { return hasProject(id)(st) || heldFor("went back")(st) })
	require.Nil(s.t, regions.GetHold(s.Stale()))
}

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
		require.True(t, mustHold(before, regions.GetFederation(east.Stale())), "also with a higher serial")
		west.await("the hold", held)
		require.True(t, hasProject("newer")(west.Stale()))
		require.Contains(t, east.Federation.Survey(t.Context())[1].Hold, "newer")
		require.ErrorContains(t, west.CatchUp(t.Context()), "is held")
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
		return mustHold(west.Stale(), regions.GetFederation(sent))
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
	testtool.Slow(t)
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
		require.Contains(t, regions.GetHold(west.Stale()).Reason, "north was promoted, and lacks the projects newer")
		require.False(t, mustHold(west.Stale(), regions.GetFederation(north.Stale())))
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
	require.False(t, mustHold(st, &source))
	source.Restores = nil
	require.True(t, mustHold(st, &source), "disks from before the first record")
	source.Restores = known
	source.Version.Serial--
	require.True(t, mustHold(st, &source), "servers that start from old disks")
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

func TestFormerAuthorityNeedsConsent(t *testing.T) {
	t.Parallel()
	for _, choice := range []string{"follow", "promote"} {
		t.Run(choice, func(t *testing.T) {
			t.Parallel()
			east, west := newAuthority(t, 1), newSite(t, "west", false)
			require.NoError(t, west.join(east.token("west")))
			east.downFor.Store("west", true)
			require.NoError(t, east.addProject("newer"))
			require.False(t, west.promote())
			east.downFor.Clear()
			east.await("the promotion", func(st state.Reader) bool {
				return heldFor("lacks the projects newer")(st) || !hasProject("newer")(st)
			})
			require.True(t, hasProject("newer")(east.Stale()))
			require.ErrorContains(t, east.addProject("refused"), "authoritative region west")
			all := east.Federation.Survey(t.Context())
			require.Contains(t, all[0].Hold, "newer")
			require.True(t, all[1].Authoritative)
			_, err := east.Federation.rpcHandOver(t.Context(), "west",
				&regions.PromoteRequest{From: regions.GetFederation(east.Stale()).Version.Epoch})
			require.ErrorContains(t, err, "west was promoted", "a third region may know only of east")

			if choice == "follow" {
				require.NoError(t, east.Follow(t.Context()))
				east.requireFollows(west)
			} else {
				require.False(t, east.promote())
				west.requireFollows(east)
			}
			for _, s := range []*site{east, west} {
				require.Equal(t, choice == "promote", hasProject("newer")(s.Stale()))
			}
		})
	}
}

func TestFormerAuthorityTakesALaterDeletion(t *testing.T) {
	t.Parallel()
	east, west := newAuthority(t, 1), newSite(t, "west", false)
	require.NoError(t, west.join(east.token("west")))
	complete := regions.GetFederation(east.Stale())
	later := *complete
	later.Version = regions.Version{Epoch: 2, Authority: "west", Serial: 100}
	c := regions.Comparison{Own: complete, Source: &later, Harms: true}
	require.True(t, regions.MustHold(east.Stale(), c), "a promotion that an older log format has not recorded")
	later.Restores = append(slices.Clip(later.Restores), regions.Restore{To: complete.Version, Cause: "promotion"})
	require.False(t, regions.MustHold(east.Stale(), c))
}

func TestRegionThatReachesOnlyARemovedOne(t *testing.T) {
	t.Parallel()
	for _, authority := range []string{"answers", "is lost after the removal"} {
		t.Run(authority, func(t *testing.T) {
			t.Parallel()
			east := newAuthority(t, 1)
			west, north := newSite(t, "west", false), newSite(t, "north", false)
			require.NoError(t, north.join(east.token("north")))
			require.NoError(t, west.join(east.token("west")))
			require.NoError(t, north.CatchUp(t.Context()))
			east.downFor.Store("north", true)
			require.NoError(t, east.Remove(t.Context(), "west"))
			if authority != "answers" {
				west.await("the removal", heldFor("west was removed"))
				east.downFor.Store("", true) // callers that no record knows
			}
			require.False(t, west.promote())
			north.await("the promotion", func(st state.Reader) bool {
				return heldFor("after its removal")(st) || regions.Followed(st) == "west"
			})
			require.Equal(t, "east", regions.Followed(north.Stale()))

			east.downFor.Clear()
			north.requireFollows(east)
			require.Nil(t, regions.Get(north.Stale(), "west"))
		})
	}
}

func TestFailingCopyShows(t *testing.T) {
	t.Parallel()
	east, west := newAuthority(t, 1), newSite(t, "west", false)
	require.NoError(t, west.join(east.token("west")))
	east.stop()
	dutytest.Fails(t, copySubject+": ", func(ctx context.Context) { west.Lead(ctx, west.Core) })
}

// The copy of a region that had a format before fsm.FormatOwners lacks the restores of that time.
func TestUpgradeAfterAnEarlierRestoreIsNotHeld(t *testing.T) {
	t.Parallel()
	east, west := newAuthority(t, 1), newSite(t, "west", false)
	token := east.token("west")
	require.NoError(t, east.addProject("shop"))
	east.save()()
	require.NoError(t, west.join(token))
	east.deleteProject("shop")
	west.requireFollows(east)
	stored := *regions.GetFederation(west.Stale())
	stored.Restores = nil
	unchanged := regions.Comparison{Own: &stored, Source: regions.GetFederation(east.Stale())}
	require.False(t, regions.MustHold(west.Stale(), unchanged))
}

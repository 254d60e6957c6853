package federation

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/regions"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm/fsmtest"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

func TestRemovalThatNobodyWouldLearnOf(t *testing.T) {
	t.Parallel()
	east := newAuthority(t, 1)
	for _, name := range []string{"west", "north"} {
		s := newSite(t, name, false)
		require.NoError(t, s.join(east.token(name)))
		s.downFor.Store("east", true)
	}
	require.ErrorContains(t, east.Remove(t.Context(), "west"), "the regions north, west do not answer")
	require.NotNil(t, regions.Get(east.Stale(), "west"))
	require.NoError(t, east.ForceRemove(t.Context(), "west"))
	require.NoError(t, east.Remove(t.Context(), "north"), "no other region is down")
}

// newMissedRemoval returns regions after the removal of west, of which north knows nothing.
func newMissedRemoval(t *testing.T, westRuns bool) (east, west, north *site) {
	east = newAuthority(t, 1)
	west, north = newSite(t, "west", false), newSite(t, "north", false)
	require.NoError(t, north.join(east.token("north")))
	require.NoError(t, west.join(east.token("west")))
	require.NoError(t, north.CatchUp(t.Context()))
	east.downFor.Store("north", true)
	if !westRuns {
		west.stop()
	}
	require.NoError(t, east.Remove(t.Context(), "west"))
	return east, west, north
}

func TestHeldRegionKeepsARemovedOneOut(t *testing.T) {
	t.Parallel()
	testtool.Slow(t)
	east, west, north := newMissedRemoval(t, true)
	west.await("the removal", heldFor("west was removed"))
	require.ErrorContains(t, west.Follow(t.Context()), "with a new token")
	west.promote()
	north.await("the promotion", heldFor("west was promoted after its removal"))
	require.ErrorContains(t, north.Follow(t.Context()), "want a link to the authoritative region")
	require.ErrorContains(t, north.addProject("refused"), "region north is held")

	north.promote()
	require.Nil(t, regions.Get(north.Stale(), "west"))
	east.downFor.Clear()
	east.requireFollows(north)
	require.Nil(t, regions.Get(east.Stale(), "west"))

	require.NoError(t, west.Remove(t.Context(), "east"), "independence needs no force")
	require.NoError(t, west.Remove(t.Context(), "north"))
	own := regions.GetFederation(east.Stale())
	asking := &regions.Applicant{Region: regions.Region{Name: "east"}, Federation: own.ID,
		Version: regions.Version{Epoch: 1, Authority: "east"}}
	require.Empty(t, answerRemoval(west.Stale(), asking).Federation.Removed)
}

func TestFailoverUndoesNoRemoval(t *testing.T) {
	t.Parallel()
	east, _, north := newMissedRemoval(t, false)
	north.promote()
	east.downFor.Clear()
	east.await("the promotion", heldFor("north was promoted, and has the removed region west"))
	require.Nil(t, regions.Get(east.Stale(), "west"))
	require.NoError(t, north.Remove(t.Context(), "west"))
	east.await("the end of the hold", func(st state.Reader) bool { return !held(st) })
	east.requireFollows(north)
}

// A region can follow a removed one if an operator has forced the removal while both were cut off.
func TestFollowerOfARemovedRegionShows(t *testing.T) {
	t.Parallel()
	east, _, north := newMissedRemoval(t, false)
	require.NoError(t, fsmtest.Propose(north.Core, regions.Promote, &regions.PromoteRequest{Name: "west", From: 1}))
	east.downFor.Clear()
	require.Contains(t, east.Federation.Survey(t.Context())[1].Hold, "follows the removed region west")
	require.NoError(t, north.join(east.token("north")))
	north.requireFollows(east)
	require.Nil(t, regions.Get(north.Stale(), "west"))
}

func TestRemovedRegionWinsNoTie(t *testing.T) {
	t.Parallel()
	own := &regions.Federation{Version: regions.Version{Epoch: 2, Authority: "zulu", Serial: 1}}
	_, west, _ := newMissedRemoval(t, true)
	west.promote()
	require.Equal(t, "west", regions.Comparison{Own: own, Source: regions.GetFederation(west.Stale())}.RemovedSource())
}

func TestMemberThatMissedADeletionJoinsAgain(t *testing.T) {
	t.Parallel()
	east, west := newAuthority(t, 1), newSite(t, "west", false)
	require.NoError(t, east.addProject("used"))
	require.NoError(t, west.join(east.token("west")))
	copied := regions.GetFederation(west.Stale())
	east.deleteProject("used")
	question := &rejoin{Projects: map[structs.ProjectID]string{"used": "used"}, Restores: copied.Restores}
	applicant := &regions.Applicant{Region: regions.Region{Name: "west"}, Version: copied.Version}
	require.NoError(t, question.check(east.Stale(), applicant))
	applicant.Version.Serial += 100
	require.ErrorContains(t, question.check(east.Stale(), applicant), "would lose the projects used")
}

func TestRejoinNeedsTheCheckOfProjects(t *testing.T) {
	t.Parallel()
	admission := &regions.JoinRequest{Federation: regions.Federation{ID: "federation"}}
	require.ErrorContains(t, requireChecked(admission), "too old: install")
	require.NoError(t, requireChecked(&regions.JoinRequest{}))
}

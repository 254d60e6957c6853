package volumes_test

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm/fsmtest"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

func TestUnknownVolumeStaysUntilItIsDeleted(t *testing.T) {
	s := newSite(t, 1)
	require.NoError(t, fsmtest.Propose(s.Machine, settings.FormatRaise,
		&settings.FormatRaiseRequest{Format: fsm.FormatKeeping}))
	known := s.available()
	host := instances.GetHost(s.read(), known.Engine)
	require.NoError(t, fsmtest.Propose(s.Machine, commands.VolumeReport, &volumes.ReportRequest{
		HostSession: volumes.HostSession{HostID: host.ID, Epoch: host.Epoch},
		Unknown: &[]backups.UnknownCopy{{Store: known.Store, VolumeID: known.ID},
			{Store: known.Store, VolumeID: "later", Generation: 7}, {Store: "gone", VolumeID: "other"}}}))
	all := slices.Collect(volumes.UnknownData(s.read()))
	require.Len(t, all, 1)
	require.Nil(t, volumes.AssignmentOf(s.read(), host.ID, "later"))

	require.NoError(t, fsmtest.Propose(s.Machine, volumes.DeleteUnknown, &backups.IDRequest{ID: all[0].ID}))
	a := volumes.AssignmentOf(s.read(), host.ID, "later")
	require.Equal(t, []any{true, uint64(7)}, []any{a.Remove, a.Generation})
	require.Empty(t, slices.Collect(volumes.UnknownData(s.read())))
	require.Error(t, fsmtest.Propose(s.Machine, volumes.DeleteUnknown, &backups.IDRequest{ID: all[0].ID}))
}

package settings_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm/fsmtest"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// A cursor never moves back. Only a cursor that is no longer updated can be removed.
func TestNotificationCursors(t *testing.T) {
	t.Parallel()
	w := fsmtest.New()
	set := func(now structs.Time, c ...settings.NotificationCursor) error {
		_, err := settings.NotificationCursorSet.Propose(t.Context(), w, &settings.NotificationCursorSetRequest{
			Cursors: c, Now: now})
		return err
	}
	at := func(sink string) uint64 {
		if c := settings.GetNotificationCursor(w.Store.Snapshot(), sink); c != nil {
			return c.Index
		}
		return 0
	}
	require.NoError(t, set(10, settings.NotificationCursor{Sink: "a", Index: 5}, settings.NotificationCursor{
		Sink: "b", Index: 7}))
	require.NoError(t, set(20, settings.NotificationCursor{Sink: "a", Index: 4}, settings.NotificationCursor{
		Sink: "b", Index: 9}))
	require.EqualValues(t, 5, at("a"))
	require.EqualValues(t, 9, at("b"))
	require.Error(t, set(30, settings.NotificationCursor{Sink: "c", Index: 4}, settings.NotificationCursor{Index: 4}))
	require.Zero(t, at("c"), "a command that failed must not change anything")
	_, err := settings.NotificationCursorDelete.Propose(t.Context(), w, &settings.NotificationCursorDeleteRequest{
		Sinks: []string{"a", "b", "x"}, Before: 20})
	require.NoError(t, err)
	require.Zero(t, at("a"))
	require.EqualValues(t, 9, at("b"), "the cursor was updated after Before, so it must stay")
	require.True(t, fsm.Repeatable(settings.NotificationCursorSet.Type))
}

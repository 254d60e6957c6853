package settings

import (
	"iter"

	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// NotificationCursor is the position of a notification sink in the log. A new leader continues from
// it.
type NotificationCursor struct {
	structs.Meta
	Sink      string       `codec:"s"` // name of the sink, as "webhook.audit"
	Index     uint64       `codec:"i"` // log index up to which all notifications were delivered or dropped
	UpdatedAt structs.Time `codec:"updated"`
}

// NotificationCursorSetRequest advances cursors. A cursor that is ahead already stays, so that a
// former leader cannot move it back.
type NotificationCursorSetRequest struct {
	Cursors []NotificationCursor `codec:"c"`
	Now     structs.Time         `codec:"now"`
}

// NotificationCursorDeleteRequest removes the cursors of sinks that are no longer configured.
// Cursors that were updated at Before or later stay, because another server still uses them.
type NotificationCursorDeleteRequest struct {
	Sinks  []string     `codec:"s"`
	Before structs.Time `codec:"b"`
}

// NotificationCursorTable is the name of the table in events. The notification service ignores
// those events, which are its own writes.
const NotificationCursorTable = "notification_cursors"

var notificationCursorTable = state.NewTable(NotificationCursorTable, func(v *NotificationCursor) []string {
	return []string{v.Sink}
})

// GetNotificationCursor returns a sink's cursor, or nil.
func GetNotificationCursor(r state.Reader, sink string) *NotificationCursor {
	return notificationCursorTable.Get(r, sink)
}

// NotificationCursors iterates over all cursors by sink.
func NotificationCursors(r state.Reader) iter.Seq[*NotificationCursor] {
	return notificationCursorTable.All(r)
}

// PutNotificationCursor writes a cursor.
func PutNotificationCursor(t *state.Txn, v *NotificationCursor) {
	notificationCursorTable.Put(t, v)
}

// DeleteNotificationCursor removes a cursor and returns it, or nil.
func DeleteNotificationCursor(t *state.Txn, sink string) *NotificationCursor {
	return notificationCursorTable.Delete(t, sink)
}

// NotificationCursorSet advances cursors.
var NotificationCursorSet = fsm.Register(45, "notification-cursor-set",
	func(tx *state.Txn, r *NotificationCursorSetRequest) (fsm.None, error) {
		for i := range r.Cursors {
			c := r.Cursors[i]
			if c.Sink == "" {
				return fsm.None{}, structs.Errorf(structs.KindInternal,
					"invalid notification-cursor-set: a cursor has no sink")
			}
			if old := GetNotificationCursor(tx, c.Sink); old != nil && old.Index >= c.Index {
				continue
			}
			c.UpdatedAt = r.Now
			PutNotificationCursor(tx, &c)
		}
		return fsm.None{}, nil
	})

// NotificationCursorDelete removes the cursors of sinks that are no longer configured.
var NotificationCursorDelete = fsm.Register(46, "notification-cursor-delete",
	func(tx *state.Txn, r *NotificationCursorDeleteRequest) (fsm.None, error) {
		for _, sink := range r.Sinks {
			if c := GetNotificationCursor(tx, sink); c != nil && c.UpdatedAt < r.Before {
				DeleteNotificationCursor(tx, sink)
			}
		}
		return fsm.None{}, nil
	})

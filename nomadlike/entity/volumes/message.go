package volumes

import (
	"fmt"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/internal/uuids"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

const (
	// MessageLife is how long the API shows a message.
	MessageLife = 30 * 24 * time.Hour
	// maxMessages is how many messages a project keeps.
	maxMessages = 100
	// maxDetail limits the bytes of the error that a host has reported.
	maxDetail = 2048
)

// Message tells a user why work has failed after its request was accepted.
type Message struct {
	structs.Meta
	ID        string            `codec:"id"`
	ProjectID structs.ProjectID `codec:"p"`
	VolumeID  structs.VolumeID  `codec:"v"`
	// SnapshotID or BackupID is set if the work was to create or delete one.
	SnapshotID structs.SnapshotID `codec:"s,omitempty"`
	BackupID   structs.BackupID   `codec:"b,omitempty"`
	Action     JobKind            `codec:"a"`
	Kind       structs.Kind       `codec:"k"`
	// Cause is for the user. Detail is for administrators; it may name hosts and files.
	Cause     string       `codec:"c"`
	Detail    string       `codec:"d"`
	RequestID string       `codec:"r"`
	CreatedAt structs.Time `codec:"created"`
}

var messageTable = state.NewTable("volume_messages", func(v *Message) []string { return []string{v.ID} },
	state.NewIndex("project", func(v *Message, keys *state.Keys) {
		keys.Add(string(v.ProjectID), state.NewestFirst(v.CreatedAt))
	}))

// GetMessage returns a message, or nil.
func GetMessage(r state.Reader, id string) *Message { return messageTable.Get(r, id) }

// Messages iterates over all messages.
func Messages(r state.Reader) iter.Seq[*Message] { return messageTable.All(r) }

// ProjectMessages iterates over the messages of a project, newest first.
func ProjectMessages(r state.Reader, p structs.ProjectID) iter.Seq[*Message] {
	return messageTable.Scan(r, "project", string(p))
}

// addMessage records the failure of a job, and removes the project's oldest messages.
func addMessage(tx *state.Txn, v *Volume, j *Job, kind structs.Kind, cause, detail string, now structs.Time) {
	id := uuids.Derive(uuids.OID, fmt.Sprintf("%s/%d/%s", v.ID, j.Number, j.RequestID))
	m := &Message{ID: id, ProjectID: v.ProjectID, VolumeID: v.ID, Action: j.Kind, Kind: kind, Cause: cause,
		Detail: strings.ToValidUTF8(detail[:min(len(detail), maxDetail)], ""), RequestID: j.RequestID,
		CreatedAt: now}
	switch j.Kind {
	case JobSnapshot, JobHeldSnapshot, JobManageSnapshot, JobDeleteSnapshot:
		m.SnapshotID = j.SnapshotID
	case JobBackup:
		m.BackupID = j.BackupID
	}
	if s := GetStore(tx, v.Engine, v.Store); s != nil && j.Number != 0 {
		m.Detail = "host " + s.Host + ": " + m.Detail
	}
	messageTable.Put(tx, m)
	for i, old := range slices.Collect(ProjectMessages(tx, v.ProjectID)) {
		if i >= maxMessages || now.Sub(old.CreatedAt) > MessageLife {
			messageTable.Delete(tx, old.ID)
		}
	}
}

// reasonPublic marks the errors whose message a user may read.
const reasonPublic = "public"

func publicError(kind structs.Kind, message string) *structs.Error {
	return &structs.Error{Kind: kind, Reason: reasonPublic, Message: message}
}

// publicCause words an error without the names of hosts and files. err may be nil.
func publicCause(err *structs.Error) string {
	switch {
	case err == nil:
		return "its data was lost"
	case err.Reason == reasonPublic:
		return err.Message
	case err.Kind == structs.KindInvalid:
		return "the data of its source was deleted or cannot be used"
	case err.Kind == structs.KindNoCapacity:
		return "the store is full"
	case err.Kind == structs.KindUnavailable:
		return "the store was not available"
	case err.Kind == structs.KindTimeout:
		return "it took longer than it may"
	}
	return "the store has failed; an administrator sees the cause"
}

// MessageDeleteRequest deletes a message.
type MessageDeleteRequest struct {
	ID string `codec:"id"`
}

// MessageDelete deletes a message.
var MessageDelete = register(328, "volume-message-delete",
	func(tx *state.Txn, r *MessageDeleteRequest) (fsm.None, error) {
		if messageTable.Delete(tx, r.ID) == nil {
			return fsm.None{}, NotFound("Message", r.ID)
		}
		return fsm.None{}, nil
	})

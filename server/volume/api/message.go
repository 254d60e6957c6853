package api

import (
	"cmp"
	"net/http"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
	"github.com/kilonova-cloud/kilonova/server/volume"
)

func (s service) messageRoutes() []httpapi.Route {
	return []httpapi.Route{
		{Method: http.MethodGet, Path: "/messages", Min: 3, Rule: volume.RuleListMessages,
			Handler: messageListing.handler(s.ListMessages, viewMessage)},
		{Method: http.MethodGet, Path: "/messages/{id}", Min: 3, Rule: volume.RuleShowMessage,
			Handler: show("message", s.ShowMessage, viewMessage)},
		{Method: http.MethodDelete, Path: "/messages/{id}", Min: 3, Rule: volume.RuleDeleteMessage,
			Status: http.StatusNoContent, Handler: byID(s.DeleteMessage)},
	}
}

const messageLevel = "ERROR"

var messageListing = listing[volumes.Message]{key: "messages",
	filters: []string{"resource_uuid", "resource_type", "event_id", "request_id", "message_level"},
	columns: map[string]column[volumes.Message]{
		"id":            func(_ state.Reader, m *volumes.Message) any { return m.ID },
		"resource_uuid": func(_ state.Reader, m *volumes.Message) any { return resourceID(m) },
		"resource_type": func(_ state.Reader, m *volumes.Message) any { return resourceType(m) },
		"event_id":      func(_ state.Reader, m *volumes.Message) any { return eventID(m) },
		"request_id":    func(_ state.Reader, m *volumes.Message) any { return m.RequestID },
		"message_level": func(state.Reader, *volumes.Message) any { return messageLevel },
		"created_at":    func(_ state.Reader, m *volumes.Message) any { return m.CreatedAt },
	}}

func viewMessage(r *httpapi.Request, _ state.Reader, m *volumes.Message) object {
	says := string(m.Action) + ":" + m.Cause
	if r.Caller.IsAdmin() && !strings.Contains(m.Cause, m.Detail) {
		says += " (" + m.Detail + ")"
	}
	return object{"id": m.ID, "event_id": eventID(m), "user_message": says, "message_level": messageLevel,
		"resource_type": resourceType(m), "resource_uuid": resourceID(m), "request_id": m.RequestID,
		"created_at": body.Micros(m.CreatedAt), "guaranteed_until": body.Micros(m.CreatedAt.Add(volumes.MessageLife)),
		"links": r.Links("messages", m.ID)}
}

func resourceID(m *volumes.Message) string {
	return cmp.Or(string(m.BackupID), string(m.SnapshotID), string(m.VolumeID))
}

func resourceType(m *volumes.Message) string {
	switch {
	case m.BackupID != "":
		return "VOLUME_BACKUP"
	case m.SnapshotID != "":
		return "VOLUME_SNAPSHOT"
	}
	return "VOLUME"
}

// eventCodes are Cinder's numbers of an action and of the cause of its failure.
var eventCodes = map[volumes.JobKind]string{volumes.JobCreate: "008_012", volumes.JobGrow: "007_010",
	volumes.JobSnapshot: "009_013", volumes.JobDeleteSnapshot: "010_016", volumes.JobReimage: "005_001",
	volumes.JobUpload: "003_004", volumes.JobBackup: "013_020", volumes.JobRestore: "015_026",
	volumes.ActionAttach: "002_021", volumes.ActionDetach: "004_022", volumes.JobHeldSnapshot: "009_013"}

// eventID returns the id of a message's event. Actions that Cinder has no number for have 000.
func eventID(m *volumes.Message) string {
	codes := cmp.Or(eventCodes[m.Action], "000_001")
	if m.Action == volumes.JobCreate && m.Kind == structs.KindNoCapacity {
		codes = "001_003" // the scheduler has found no store
	}
	return "VOLUME_" + resourceType(m) + "_" + codes
}

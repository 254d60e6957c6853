package api

import (
	"net/http"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
	"github.com/kilonova-cloud/kilonova/server/volume"
)

func (s service) groupSnapshotRoutes() []httpapi.Route {
	const all, one = "/group_snapshots", "/group_snapshots/{id}"
	return from(14, append([]httpapi.Route{
		{Method: http.MethodGet, Path: all, Rule: volume.RuleListGroupSnapshots,
			Handler: groupSnapshotListing.handler(s.ListGroupSnapshots, viewGroupSnapshotName)},
		{Method: http.MethodGet, Path: all + "/detail", Rule: volume.RuleListGroupSnapshots,
			Handler: groupSnapshotListing.handler(s.ListGroupSnapshots, viewGroupSnapshot)},
		{Method: http.MethodPost, Path: all, Rule: volume.RuleCreateGroupSnapshot, Status: http.StatusAccepted,
			Body:    fields{"group_id!": aUUID, "name": aTextOrNull, "description": aTextOrNull}.in("group_snapshot"),
			Handler: withBody("group_snapshot", s.createGroupSnapshot)},
		{Method: http.MethodGet, Path: one, Rule: volume.RuleShowGroupSnapshot,
			Handler: show("group_snapshot", s.ShowGroupSnapshot, viewGroupSnapshot)},
		{Method: http.MethodDelete, Path: one, Rule: volume.RuleDeleteGroupSnapshot, Status: http.StatusAccepted,
			Handler: byID(s.DeleteGroupSnapshot)},
	}, actions(all, action{name: "reset_status", since: 19, rule: volume.RuleResetGroupSnapshot,
		fields: fields{"status!": oneOf("creating available deleting deleted error error_deleting")},
		handle: withAction(s.resetGroupSnapshot)})...))
}

var groupSnapshotListing = listing[volumes.GroupSnapshot]{key: "group_snapshots", linksKey: "group_snapshot_links",
	filters: []string{"name~", "status", "group_id"},
	columns: map[string]column[volumes.GroupSnapshot]{
		"id":         func(_ state.Reader, s *volumes.GroupSnapshot) any { return s.ID },
		"name":       func(_ state.Reader, s *volumes.GroupSnapshot) any { return text(s.Name) },
		"status":     func(_ state.Reader, s *volumes.GroupSnapshot) any { return string(s.Status) },
		"group_id":   func(_ state.Reader, s *volumes.GroupSnapshot) any { return s.GroupID },
		"created_at": func(_ state.Reader, s *volumes.GroupSnapshot) any { return s.CreatedAt },
	}}

func viewGroupSnapshotName(_ *httpapi.Request, _ state.Reader, s *volumes.GroupSnapshot) object {
	return object{"id": s.ID, "name": s.Name}
}

func viewGroupSnapshot(r *httpapi.Request, _ state.Reader, s *volumes.GroupSnapshot) object {
	o := object{"id": s.ID, "name": s.Name, "description": s.Description, "status": s.Status, "group_id": s.GroupID,
		"group_type_id": s.TypeID, "created_at": body.Micros(s.CreatedAt)}
	if r.Can(volume.RuleShowGroupSnapshotProject, r.Caller.Own()) {
		adder(r, o)(58, "project_id", s.ProjectID)
	}
	return o
}

type groupSnapshotBody struct {
	labels
	GroupID string `json:"group_id"`
}

func (s service) createGroupSnapshot(r *httpapi.Request, b groupSnapshotBody) (any, error) {
	snap, err := s.CreateGroupSnapshot(r.Context(), r.Caller, b.GroupID, b.name(), b.description())
	if err != nil {
		return nil, err
	}
	return object{"group_snapshot": object{"id": snap.ID, "name": snap.Name, "group_type_id": snap.TypeID}}, nil
}

func (s service) resetGroupSnapshot(r *httpapi.Request, b statusBody) (any, error) {
	return nil, s.ResetGroupSnapshot(r.Context(), r.Caller, r.Vars["id"], b.status())
}

package api

import (
	"net/http"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
	"github.com/kilonova-cloud/kilonova/server/volume"
)

// transferRoutes returns the routes under their two names.
func (s service) transferRoutes() (routes []httpapi.Route) {
	create := fields{"volume_id!": aUUID, "name": orNull(aText), "no_snapshots": since(55, aBool)}.in("transfer")
	accept := fields{"auth_key!": `{"type": ["string", "integer"]}`}.in("accept")
	for _, path := range []string{"/volume-transfers", "/os-volume-transfer"} {
		routes = append(routes, []httpapi.Route{
			{Method: http.MethodGet, Path: path, Rule: volume.RuleListTransfers,
				Handler: transferListing.handler(s.ListTransfers, viewTransferSummary)},
			{Method: http.MethodGet, Path: path + "/detail", Rule: volume.RuleListTransfers,
				Handler: transferListing.handler(s.ListTransfers, viewTransfer)},
			{Method: http.MethodPost, Path: path, Rule: volume.RuleCreateTransfer, Status: http.StatusAccepted,
				Body: create, Handler: withBody("transfer", s.createTransfer)},
			{Method: http.MethodGet, Path: path + "/{id}", Rule: volume.RuleShowTransfer,
				Handler: show("transfer", s.ShowTransfer, viewTransfer)},
			{Method: http.MethodDelete, Path: path + "/{id}", Rule: volume.RuleDeleteTransfer,
				Status: http.StatusAccepted, Handler: byID(s.DeleteTransfer)},
			{Method: http.MethodPost, Path: path + "/{id}/accept", Rule: volume.RuleAcceptTransfer,
				Status: http.StatusAccepted, Body: accept, Handler: withBody("accept", s.acceptTransfer)},
		}...)
	}
	return routes
}

var transferListing = listing[volumes.Transfer]{key: "transfers", filters: []string{"name~", "volume_id"},
	columns: map[string]column[volumes.Transfer]{
		"id":         func(_ state.Reader, t *volumes.Transfer) any { return t.ID },
		"name":       func(_ state.Reader, t *volumes.Transfer) any { return text(t.Name) },
		"volume_id":  func(_ state.Reader, t *volumes.Transfer) any { return string(t.VolumeID) },
		"created_at": func(_ state.Reader, t *volumes.Transfer) any { return t.CreatedAt },
	}}

func viewTransferSummary(r *httpapi.Request, _ state.Reader, t *volumes.Transfer) object {
	return object{"id": t.ID, "name": t.Name, "volume_id": t.VolumeID, "links": r.Links("os-volume-transfer", t.ID)}
}

// viewTransfer returns a transfer, which is never accepted: accepting deletes it.
func viewTransfer(r *httpapi.Request, _ state.Reader, t *volumes.Transfer) object {
	o := viewTransferSummary(r, nil, t)
	add := adder(r, o)
	add(0, "created_at", body.Micros(t.CreatedAt))
	add(55, "no_snapshots", t.NoSnapshots)
	add(57, "source_project_id", t.ProjectID)
	add(57, "destination_project_id", nil)
	add(57, "accepted", false)
	return o
}

type transferBody struct {
	labels
	VolumeID    structs.VolumeID `json:"volume_id"`
	NoSnapshots body.FlexBool    `json:"no_snapshots"`
}

func (s service) createTransfer(r *httpapi.Request, b transferBody) (any, error) {
	t, key, err := s.CreateTransfer(r.Context(), r.Caller, volume.TransferSpec{VolumeID: b.VolumeID, Name: b.name(),
		NoSnapshots: bool(b.NoSnapshots), Encrypted: r.Version >= 70})
	if err != nil {
		return nil, err
	}
	o := viewTransfer(r, nil, t)
	o["auth_key"] = key
	return object{"transfer": o}, nil
}

func (s service) acceptTransfer(r *httpapi.Request, b map[string]body.FlexText) (any, error) {
	t, err := s.AcceptTransfer(r.Context(), r.Caller, r.Vars["id"], string(b["auth_key"]))
	if err != nil {
		return nil, err
	}
	return object{"transfer": viewTransferSummary(r, nil, t)}, nil
}

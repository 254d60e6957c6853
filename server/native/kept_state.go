package native

import (
	"net/http"
	"slices"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/backup"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
)

// keptStateRoutes are about what a restore leaves behind: the state that it has replaced, and the data of that state.
func (s *service) keptStateRoutes() []httpapi.Route {
	const states, unknown = "/operator/kept-states", "/operator/unknown-data"
	return []httpapi.Route{
		{Method: http.MethodGet, Path: states, Rule: httpapi.Admin("kilonova:operator:kept_states:list"),
			Query: noQuery, Handler: listKeptStates,
			Doc: doc("listKeptStates", "List the states that restores have replaced", listOf[api.KeptState]("states"))},
		{Method: http.MethodPost, Path: states + "/{id}/restore", Rule: ruleRestoreState, Query: restoreQuery,
			Handler: s.restoreKeptState,
			Doc:     doc("restoreKeptState", "Return to a state that a restore has replaced", api.StateRestore{})},
		{Method: http.MethodDelete, Path: states + "/{id}", Rule: httpapi.Admin("kilonova:operator:kept_states:delete"),
			Query: noQuery, Status: http.StatusNoContent, Handler: s.deleteKeptState,
			Doc: doc("deleteKeptState", "Delete a state that a restore has replaced", nil)},
		{Method: http.MethodGet, Path: unknown, Rule: httpapi.Admin("kilonova:operator:unknown_data:list"),
			Query: noQuery, Handler: listUnknownData,
			Doc: doc("listUnknownData", "List the data that the state does not name", listOf[api.UnknownData]("data"))},
		{Method: http.MethodDelete, Path: unknown + "/{id}", Rule: httpapi.Admin("kilonova:operator:unknown_data:delete"),
			Query: noQuery, Status: http.StatusAccepted, Handler: s.deleteUnknownData,
			Doc: doc("deleteUnknownData", "Begin to delete data that the state does not name", nil)},
	}
}

func listKeptStates(r *httpapi.Request) (any, error) {
	st, err := view(r)
	if err != nil {
		return nil, err
	}
	all := []api.KeptState{}
	for v := range backups.KeptStates(st) {
		all = append(all, api.KeptState{ID: v.ID, SavedAt: stamp(v.SavedAt), Instances: v.Instances, SizeBytes: v.Size})
	}
	slices.SortStableFunc(all, func(a, b api.KeptState) int { return b.SavedAt.Compare(a.SavedAt.Time) })
	return map[string]any{"states": all}, nil
}

func (s *service) restoreKeptState(r *httpapi.Request) (any, error) {
	file, passphrase, err := backup.ReadKept(r.Context(), r.Core, r.Vars["id"])
	if err != nil {
		return nil, err
	}
	return s.restoreFile(r, file, passphrase)
}

func (s *service) deleteKeptState(r *httpapi.Request) (any, error) {
	return nil, s.opts.Backups.DeleteKeptState(r.Context(), r.Vars["id"])
}

func listUnknownData(r *httpapi.Request) (any, error) {
	st, err := view(r)
	if err != nil {
		return nil, err
	}
	all := []api.UnknownData{}
	for u := range volumes.UnknownData(st) {
		all = append(all, api.UnknownData{ID: u.ID, Kind: u.Kind, Place: u.Place, Files: u.Files, SizeBytes: u.Bytes})
	}
	return map[string]any{"data": all}, nil
}

func (s *service) deleteUnknownData(r *httpapi.Request) (any, error) {
	return nil, s.opts.Backups.DeleteUnknown(r.Context(), r.Vars["id"])
}

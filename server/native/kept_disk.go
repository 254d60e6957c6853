package native

import (
	"net/http"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
	"github.com/kilonova-cloud/kilonova/server/kept"
)

func (s *service) keptDiskRoutes() []httpapi.Route {
	query := flagsQuery("all_projects")
	return []httpapi.Route{
		{Method: http.MethodGet, Path: "/kept-disks", Rule: httpapi.ReaderOrAdmin("kilonova:kept_disks:list"),
			Query: query, Handler: listKeptDisks,
			Doc: doc("listKeptDisks", "List the disks that were replaced and kept", listOf[api.KeptDisk]("kept_disks"))},
		{Method: http.MethodPost, Path: "/kept-disks/{id}/restore", Rule: kept.RuleRestore, Query: noQuery,
			Status: http.StatusAccepted, Body: schemaOf[api.KeptDiskRestoreRequest](), Handler: s.restoreKeptDisk,
			Doc: doc("restoreKeptDisk", "Get a kept disk back as a volume", api.KeptDiskRestore{})},
		{Method: http.MethodDelete, Path: "/kept-disks/{id}", Rule: kept.RuleDelete, Query: noQuery,
			Status: http.StatusAccepted, Handler: s.deleteKeptDisk,
			Doc: doc("deleteKeptDisk", "Begin to delete kept disks", nil)},
		{Method: http.MethodGet, Path: "/disk-losses", Rule: httpapi.ReaderOrAdmin("kilonova:disk_losses:list"),
			Query: query, Handler: listDiskLosses,
			Doc: doc("listDiskLosses", "List the instances that got blank disks", listOf[api.DiskLoss]("disk_losses"))},
		{Method: http.MethodDelete, Path: "/disk-losses/{id}", Rule: kept.RuleAcknowledge, Query: noQuery,
			Status: http.StatusNoContent, Handler: s.acknowledgeDiskLoss,
			Doc: doc("acknowledgeDiskLoss", "Acknowledge that an instance got blank disks", nil)},
	}
}

// listOfProject answers with the items of the requested project. items gets "" only for a list of all projects.
func listOfProject[T any](r *httpapi.Request, key string,
	items func(state.Reader, structs.ProjectID) []T) (any, error) {
	project, all, err := requestedProject(r)
	if err != nil {
		return nil, err
	}
	st, err := view(r)
	if err != nil {
		return nil, err
	}
	if project == "" && !all { // the token has no project
		return map[string]any{key: []T{}}, nil
	}
	return map[string]any{key: items(st, project)}, nil
}

func listKeptDisks(r *httpapi.Request) (any, error) {
	return listOfProject(r, "kept_disks", func(st state.Reader, project structs.ProjectID) []api.KeptDisk {
		return kept.List(st, project, r.Caller.IsAdmin())
	})
}

func (s *service) restoreKeptDisk(r *httpapi.Request) (any, error) {
	var req api.KeptDiskRestoreRequest
	if err := body.Unmarshal(r.Body, &req); err != nil {
		return nil, httpapi.BadRequest("invalid request: %v", err)
	}
	id, err := s.opts.Kept.Restore(r.Context(), r.Caller, s.opts.Volumes, r.Vars["id"], req)
	return api.KeptDiskRestore{VolumeID: string(id)}, err
}

func (s *service) deleteKeptDisk(r *httpapi.Request) (any, error) {
	return nil, s.opts.Kept.Delete(r.Context(), r.Caller, s.opts.Compute.Volumes, r.Vars["id"])
}

func listDiskLosses(r *httpapi.Request) (any, error) {
	return listOfProject(r, "disk_losses", kept.Losses)
}

func (s *service) acknowledgeDiskLoss(r *httpapi.Request) (any, error) {
	return nil, s.opts.Kept.Acknowledge(r.Context(), r.Caller, r.Vars["id"])
}

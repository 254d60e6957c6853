package native

import (
	"io"
	"net/http"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/backup"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
	"github.com/kilonova-cloud/kilonova/server/httpapi/schema"
)

func (s *service) importRoutes() []httpapi.Route {
	const one, post = "/imports/{id}", http.MethodPost
	rule := backup.RuleImport
	return []httpapi.Route{
		{Method: post, Path: "/imports", Rule: rule, Query: noQuery, Body: importSchema, Status: http.StatusAccepted,
			Handler: s.beginImport,
			Doc:     doc("beginImport", "Create a stopped instance whose disks the caller sends", api.Import{})},
		{Method: http.MethodGet, Path: one, Rule: rule, Query: sessionQuery, Handler: s.showImport,
			Doc: doc("getImport", "Show an import", api.Import{})},
		{Method: http.MethodGet, Path: one + "/disks/{disk}", Rule: rule, Query: chunksQuery,
			Doc:     doc("listImportChunks", "List the chunks that an import's disk has", api.ChunkPage{}),
			Handler: func(r *httpapi.Request) (any, error) { return listChunks(r, s.serveImport) }},
		{Method: http.MethodPut, Path: one + "/disks/{disk}/{chunk}", Rule: rule, Query: chunkQuery, Raw: true,
			Status: http.StatusNoContent, Handler: s.writeChunk,
			Doc: doc("writeChunk", "Replace a chunk of an import", nil).Taking(binary)},
		{Method: post, Path: one + "/pause", Rule: rule, Query: noQuery, Body: schemaOf[api.ExportEnd]("session"),
			Status: http.StatusAccepted, Handler: s.endImport(backups.VerbClose),
			Doc: doc("pauseImport", "Flush and close the disks of an import", nil)},
		{Method: post, Path: one + "/finish", Rule: rule, Query: noQuery, Body: schemaOf[api.ImportEnd]("session"),
			Status: http.StatusAccepted, Handler: s.endImport(backups.VerbFinish),
			Doc: doc("finishImport", "Declare the disks of an import complete", nil)},
	}
}

// importSchema leaves the manifest open, because readers of that format ignore unknown fields.
var importSchema = schema.Must(`{"title": "ImportRequest",
	"type": "object", "additionalProperties": false, "required": ["manifest"],
	"properties": {"manifest": {"type": "object"}, "name": {"type": "string"}, "flavor_id": {"type": "string"},
		"networks": {"type": "object", "additionalProperties": {"type": "string"}},
		"volume_type": {"type": "string"}, "zone": {"type": "string"}, "dry_run": {"type": "boolean"},
		"origin": {"type": "string"}}}`)

func (s *service) beginImport(r *httpapi.Request) (any, error) {
	var req api.ImportRequest
	if err := body.Unmarshal(r.Body, &req); err != nil {
		return nil, httpapi.BadRequest("invalid request: %v", err)
	}
	return s.opts.Backups.BeginImport(r.Context(), r.Caller, s.opts.Compute, &req)
}

func (s *service) showImport(r *httpapi.Request) (any, error) {
	return s.opts.Backups.Import(r.Context(), r.Caller, structs.InstanceID(r.Vars["id"]), r.Query().Get("session"))
}

func (s *service) serveImport(r *httpapi.Request, req backups.SessionRequest) (*backups.SessionReply, error) {
	return s.opts.Backups.ServeImport(r.Context(), r.Caller, structs.InstanceID(r.Vars["id"]), req)
}

func (s *service) writeChunk(r *httpapi.Request) (any, error) {
	req := chunkRequest(r, backups.VerbWrite, r.Vars["chunk"])
	var err error
	// The host refuses the one byte too many.
	req.Data, err = io.ReadAll(io.LimitReader(r.Request.Body, api.ChunkSize+1))
	if err != nil {
		return nil, structs.Errorf(structs.KindUnavailable, "the body of the request ended early: %v", err)
	}
	_, err = s.serveImport(r, req)
	return nil, err
}

func (s *service) endImport(verb backups.Verb) httpapi.Handler {
	return func(r *httpapi.Request) (any, error) {
		var end api.ImportEnd
		if err := body.Unmarshal(r.Body, &end); err != nil {
			return nil, httpapi.BadRequest("invalid request: %v", err)
		}
		_, err := s.serveImport(r, backups.SessionRequest{Verb: verb, Session: end.Session, Data: end.UEFIVariables})
		return nil, err
	}
}

package native

import (
	"net/http"
	"strconv"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/backup"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
)

func (s *service) exportRoutes() []httpapi.Route {
	const one, post = "/exports/{id}", http.MethodPost
	rule := backup.RuleExport
	return []httpapi.Route{
		{Method: post, Path: "/exports", Rule: rule, Query: noQuery, Body: schemaOf[api.ExportRequest]("instance_id"),
			Status: http.StatusAccepted, Audited: true, Handler: s.beginExport,
			Doc: doc("beginExport", "Open the disks of an instance", api.Export{})},
		{Method: http.MethodGet, Path: one, Rule: rule, Query: sessionQuery, Handler: s.showExport,
			Doc: doc("getExport", "Show an export", api.Export{})},
		{Method: http.MethodGet, Path: one + "/disks/{disk}", Rule: rule, Query: chunksQuery,
			Doc:     doc("listExportChunks", "List the chunks of an export's disk", api.ChunkPage{}),
			Handler: func(r *httpapi.Request) (any, error) { return listChunks(r, s.serveExport) }},
		{Method: http.MethodGet, Path: one + "/disks/{disk}/{chunk}", Rule: rule, Query: chunkQuery, Raw: true,
			Handler: s.readChunk,
			Doc:     doc("readChunk", "Read a chunk of an export", binary)},
		{Method: post, Path: one + "/finish", Rule: rule, Query: noQuery, Body: schemaOf[api.ExportEnd]("session"),
			Status: http.StatusNoContent, Handler: s.finishExport,
			Doc: doc("finishExport", "Close the disks of an export", nil)},
	}
}

func (s *service) beginExport(r *httpapi.Request) (any, error) {
	var req api.ExportRequest
	if err := body.Unmarshal(r.Body, &req); err != nil {
		return nil, httpapi.BadRequest("invalid request: %v", err)
	}
	if req.DryRun {
		return s.opts.Backups.PlanExport(r.Context(), r.Caller, structs.InstanceID(req.InstanceID))
	}
	return s.opts.Backups.BeginExport(r.Context(), r.Caller, structs.InstanceID(req.InstanceID))
}

func (s *service) showExport(r *httpapi.Request) (any, error) {
	return s.opts.Backups.Export(r.Context(), r.Caller, structs.OperationID(r.Vars["id"]), r.Query().Get("session"))
}

func (s *service) serveExport(r *httpapi.Request, req backups.SessionRequest) (*backups.SessionReply, error) {
	return s.opts.Backups.ServeExport(r.Context(), r.Caller, structs.OperationID(r.Vars["id"]), req)
}

func (s *service) readChunk(r *httpapi.Request) (any, error) {
	reply, err := s.serveExport(r, chunkRequest(r, backups.VerbRead, r.Vars["chunk"]))
	if err != nil {
		return nil, err
	}
	r.Writer.Header().Set("Content-Type", "application/octet-stream")
	r.Writer.Header().Set("Content-Length", strconv.Itoa(len(reply.Data)))
	_, _ = r.Writer.Write(reply.Data) // the client notices a short body
	return httpapi.Written, nil
}

func (s *service) finishExport(r *httpapi.Request) (any, error) {
	var end api.ExportEnd
	if err := body.Unmarshal(r.Body, &end); err != nil {
		return nil, httpapi.BadRequest("invalid request: %v", err)
	}
	_, err := s.serveExport(r, backups.SessionRequest{Verb: backups.VerbClose, Session: end.Session})
	return nil, err
}

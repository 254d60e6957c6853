package legacy

import (
	"net/http"
	"strconv"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/compute/api/request"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
)

const (
	agentWord     = `{"type": "string", "maxLength": 255, "pattern": "^[a-zA-Z0-9._ -]*$"}`
	agentDownload = `"version": ` + agentWord + `,
		"url": {"type": "string", "maxLength": 255, "pattern": "^[a-zA-Z][a-zA-Z0-9+.-]*:[!-~]+$"},
		"md5hash": {"type": "string", "maxLength": 255, "pattern": "^[a-fA-F0-9]*$"}`
)

var (
	agentListQuery = request.Schema(
		`{"type": "object", "additionalProperties": true, "properties": {"hypervisor": @text}}`)
	createAgentSchema = request.Schema(`{"type": "object", "required": ["agent"], "additionalProperties": false,
		"properties": {"agent": {"type": "object", "additionalProperties": false,
		"required": ["hypervisor", "os", "architecture", "version", "url", "md5hash"], "properties": {
		"hypervisor": ` + agentWord + `, "os": ` + agentWord + `, "architecture": ` + agentWord + `, ` +
		agentDownload + `}}}}`)
	updateAgentSchema = request.Schema(`{"type": "object", "required": ["para"], "additionalProperties": false,
		"properties": {"para": {"type": "object", "additionalProperties": false,
		"required": ["version", "url", "md5hash"], "properties": {` + agentDownload + `}}}}`)
)

func init() {
	revivals = append(revivals, func(s *service) []httpapi.Route {
		const path = "/os-agents"
		rule := compute.RuleAgentBuilds
		return []httpapi.Route{
			{Method: http.MethodGet, Path: path, Rule: rule, Query: agentListQuery, Handler: s.listAgentBuilds},
			{Method: http.MethodPost, Path: path, Rule: rule, Body: createAgentSchema, Handler: s.createAgentBuild},
			{Method: http.MethodPut, Path: path + "/{id}", Rule: rule, Body: updateAgentSchema,
				Handler: s.updateAgentBuild},
			{Method: http.MethodDelete, Path: path + "/{id}", Rule: rule, Status: http.StatusOK,
				Handler: s.deleteAgentBuild},
		}
	})
}

type agentBuild struct {
	ID           int64  `json:"agent_id"`
	Hypervisor   string `json:"hypervisor"`
	OS           string `json:"os"`
	Architecture string `json:"architecture"`
	Version      string `json:"version"`
	URL          string `json:"url"`
	MD5          string `json:"md5hash"`
}

func agentBuildID(r *httpapi.Request) (int64, error) {
	id, err := strconv.ParseInt(r.Vars["id"], 10, 64)
	if err != nil {
		return 0, structs.Errorf(structs.KindInvalid, "Invalid input received: id must be an integer")
	}
	return id, nil
}

func (s *service) listAgentBuilds(r *httpapi.Request) (any, error) {
	found, err := s.AgentBuilds(r.Context(), r.Caller)
	all, hypervisor := []agentBuild{}, r.Query().Get("hypervisor")
	for _, b := range found {
		if hypervisor == "" || b.IsFor(hypervisor) {
			all = append(all, agentBuild(b))
		}
	}
	return map[string]any{"agents": all}, err
}

func (s *service) createAgentBuild(r *httpapi.Request) (any, error) {
	b, err := body.Decode[struct {
		Agent agentBuild `json:"agent"`
	}](r)
	if err != nil {
		return nil, err
	}
	made, err := s.CreateAgentBuild(r.Context(), r.Caller, new(instances.AgentBuild(b.Agent)))
	if err != nil {
		return nil, err
	}
	return map[string]any{"agent": agentBuild(*made)}, nil
}

// updateAgentBuild answers with the id as a string, as Nova does.
func (s *service) updateAgentBuild(r *httpapi.Request) (any, error) {
	b, err := body.Decode[struct {
		Para agentBuild `json:"para"`
	}](r)
	if err != nil {
		return nil, err
	}
	build := instances.AgentBuild(b.Para)
	if build.ID, err = agentBuildID(r); err != nil {
		return nil, err
	}
	return map[string]any{"agent": map[string]string{"agent_id": r.Vars["id"], "version": build.Version,
		"url": build.URL, "md5hash": build.MD5}}, s.UpdateAgentBuild(r.Context(), r.Caller, &build)
}

func (s *service) deleteAgentBuild(r *httpapi.Request) (any, error) {
	id, err := agentBuildID(r)
	if err != nil {
		return nil, err
	}
	return nil, s.DeleteAgentBuild(r.Context(), r.Caller, id)
}

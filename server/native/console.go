package native

import (
	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/console"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
	"github.com/kilonova-cloud/kilonova/server/httpapi/schema"
)

// The caller also needs Compute's rule for remote consoles.
var (
	ruleCreateConsole = httpapi.MemberOrAdmin("kilonova:consoles:create")
	ruleRevokeConsole = httpapi.MemberOrAdmin("kilonova:consoles:revoke")
)

var consoleSchema = schema.Must(`{"title": "ConsoleRequest",
	"type": "object", "additionalProperties": false, "required": ["protocol"],
	"properties": {"protocol": {"type": "string", "enum": ["vnc", "spice", "serial"]},
	"read_only": {"type": "boolean"}}}`)

func (s *service) createConsole(r *httpapi.Request) (any, error) {
	var req api.ConsoleRequest
	if err := body.Unmarshal(r.Body, &req); err != nil {
		return nil, httpapi.BadRequest("invalid body (want protocol and read_only)")
	}
	c, err := s.opts.Compute.CreateBuiltInConsole(r.Context(), r.Caller, structs.InstanceID(r.Vars["id"]),
		compute.ConsoleRequest{Protocol: req.Protocol, Root: r.RootURL()}, req.ReadOnly)
	if err != nil {
		return nil, err
	}
	r.Writer.Header().Set("Cache-Control", "no-store")
	return &api.Console{ID: c.ID, URL: c.PageURL, WebSocketURL: c.WebSocketURL, ReadOnly: req.ReadOnly,
		ExpiresAt: c.ExpiresAt.Time()}, nil
}

// revokeConsoles revokes the console that the path names, or all of the instance.
func (s *service) revokeConsoles(r *httpapi.Request) (any, error) {
	return nil, s.opts.Compute.RevokeConsoles(r.Context(), r.Caller, structs.InstanceID(r.Vars["id"]),
		r.Vars["console"])
}

func (s *service) showRDPConsole(r *httpapi.Request) (any, error) {
	e, err := s.opts.Compute.RDPConsole(r.Context(), r.Caller, structs.InstanceID(r.Vars["id"]))
	if err != nil {
		return nil, err
	}
	return &api.RDPConsole{Host: e.Host, Port: e.Port, Preconnection: e.Path}, nil
}

// openSSH admits a WebSocket to a guest's ssh. The session begins when this request has left the API.
func (s *service) openSSH(r *httpapi.Request) (any, error) {
	pass := console.PassOf(r.Context())
	token, revoke, err := s.opts.Compute.OpenSSH(r.Context(), r.Caller, structs.InstanceID(r.Vars["id"]), pass != nil)
	if err != nil {
		return nil, err
	}
	pass.Token, pass.Revoke = token, revoke
	return nil, nil
}

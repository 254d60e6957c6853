package api

import (
	"net/http"

	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/compute/api/request"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
)

// oldConsoles are the actions that asked for a remote console before 2.6, their protocols, and the
// types that each could ask for.
var oldConsoles = []struct {
	action, protocol string
	types            string // of the schema's enum
}{{"os-getVNCConsole", "vnc", `"novnc", "xvpvnc"`}, {"os-getSPICEConsole", "spice", `"spice-html5"`},
	{"os-getSerialConsole", "serial", `"serial"`}}

// consoleRoutes ask for remote consoles.
func (s *service) consoleRoutes() []httpapi.Route {
	rows := []httpapi.Route{{Method: http.MethodPost, Path: "/servers/{id}/remote-consoles", Min: 6,
		Rule: compute.RuleRemoteConsole,
		Body: remoteConsoleSchema, Handler: s.createRemoteConsole},
		{Method: http.MethodPost, Path: "/servers/{id}/action", Action: "os-getRDPConsole", Max: 5,
			Rule: httpapi.Authenticated("os_compute_api:os-remote-consoles:rdp"), Body: request.Schema(`{}`),
			// gone with Hyper-V: Nova asks neither who nor what
			Handler: func(*httpapi.Request) (any, error) { return nil, request.NotWellFormed() }}}
	for _, c := range oldConsoles {
		body := request.Schema(`{"type": "object", "additionalProperties": false, "required": ["` + c.action +
			`"], "properties": {"` + c.action +
			`": {"type": "object", "additionalProperties": false, "required": ["type"], "properties": {"type": {"type": "string", "enum": [` + c.types + `]}}}}}`)
		rows = append(rows, httpapi.Route{Method: http.MethodPost, Path: "/servers/{id}/action", Action: c.action,
			Max: 5, Rule: compute.RuleRemoteConsole,
			Body: body, Handler: s.oldConsole(c.action, c.protocol)})
	}
	return rows
}

// askedConsole is what either form of the request says.
type askedConsole struct {
	Protocol string `json:"protocol"`
	Type     string `json:"type"`
}

func (a askedConsole) request(r *httpapi.Request) compute.ConsoleRequest {
	return compute.ConsoleRequest{Protocol: a.Protocol, Type: a.Type, Root: r.RootURL()}
}

func (s *service) createRemoteConsole(r *httpapi.Request) (any, error) {
	body, err := body.Decode[map[string]askedConsole](r)
	if err != nil {
		return nil, err
	}
	asked := (*body)["remote_console"]
	url, err := s.CreateConsole(r.Context(), r.Caller, instanceID(r), asked.request(r))
	if err != nil {
		return nil, err
	}
	return map[string]any{"remote_console": map[string]string{"protocol": asked.Protocol, "type": asked.Type,
		"url": url}}, nil
}

func (s *service) oldConsole(action, protocol string) httpapi.Handler {
	return func(r *httpapi.Request) (any, error) {
		body, err := body.Decode[map[string]askedConsole](r)
		if err != nil {
			return nil, err
		}
		asked := askedConsole{protocol, (*body)[action].Type}
		url, err := s.CreateConsole(r.Context(), r.Caller, instanceID(r), asked.request(r))
		if err != nil {
			return nil, err
		}
		return map[string]any{"console": map[string]string{"type": asked.Type, "url": url}}, nil
	}
}

package legacy

import (
	"cmp"
	"encoding/json"
	"net/http"
	"net/netip"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/authorities"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/compute/api/request"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
	"github.com/kilonova-cloud/kilonova/server/vpn"
)

var (
	ruleCloudpipe = httpapi.Admin("os_compute_api:os-cloudpipe")

	cloudpipeSchema = request.Schema(`{"type": "object", "additionalProperties": false, "required": ["cloudpipe"],
		"properties": {"cloudpipe": {"type": "object", "additionalProperties": false, "properties": {
		"project_id": {"type": "string", "minLength": 1, "maxLength": 255}}}}}`)
	configureSchema = request.Schema(`{"type": "object", "additionalProperties": false,
		"required": ["configure_project"], "properties": {"configure_project": {"type": "object",
		"additionalProperties": false, "required": ["vpn_ip", "vpn_port"], "properties": {
		"vpn_ip": {"type": "string"}, "vpn_port": {"type": ["integer", "string"]}}}}}`)
)

func init() {
	revivals = append(revivals, func(s *service) []httpapi.Route {
		const all = "/os-cloudpipe"
		return []httpapi.Route{
			{Method: http.MethodGet, Path: all, Rule: ruleCloudpipe, Query: anyQuery, Handler: listCloudpipes},
			{Method: http.MethodPost, Path: all, Rule: ruleCloudpipe, Body: cloudpipeSchema,
				Handler: s.createCloudpipe},
			{Method: http.MethodPut, Path: all + "/{id}", Rule: ruleCloudpipe, Body: configureSchema,
				Status: http.StatusAccepted, Handler: s.configureCloudpipe},
		}
	})
}

func listCloudpipes(r *httpapi.Request) (any, error) {
	rd, err := r.Core.Read(r.Context())
	if err != nil {
		return nil, err
	}
	all := []any{}
	for v := range authorities.VPNs(rd) {
		s := vpn.StatusOf(rd, v)
		view := map[string]any{"project_id": v.ProjectID, "instance_id": v.InstanceID, "state": s.State,
			"internal_ip": v.Route.NextHop, "created_at": v.CreatedAt.Time().UTC().Format("2006-01-02T15:04:05Z")}
		if s.Endpoint.IsValid() {
			view["public_ip"], view["public_port"] = s.Endpoint.Addr(), s.Endpoint.Port()
		}
		all = append(all, view)
	}
	return map[string]any{"cloudpipes": all}, nil
}

// createCloudpipe creates a project's VPN unless it exists, and returns its instance.
func (s *service) createCloudpipe(r *httpapi.Request) (any, error) {
	in, err := body.Decode[struct {
		Cloudpipe struct {
			ProjectID structs.ProjectID `json:"project_id"`
		} `json:"cloudpipe"`
	}](r)
	if err != nil {
		return nil, err
	}
	caller, vpns := r.Caller, vpn.New(r.Core, s.Service)
	if caller.ProjectID = cmp.Or(in.Cloudpipe.ProjectID, caller.ProjectID); caller.ProjectID != r.Caller.ProjectID &&
		!r.Caller.IsAdmin() { // a policy file may give others the route
		return nil, httpapi.Forbidden("Only administrators can make the VPN of another project.")
	}
	v, err := vpns.Show(r.Context(), caller)
	if structs.IsKind(err, structs.KindNotFound) {
		v, err = vpns.Create(r.Context(), caller, vpn.Spec{})
	}
	if err != nil {
		return nil, err
	}
	return map[string]any{"instance_id": v.InstanceID}, nil
}

func (s *service) configureCloudpipe(r *httpapi.Request) (any, error) {
	in, err := body.Decode[struct {
		Configure struct {
			IP   string          `json:"vpn_ip"`
			Port json.RawMessage `json:"vpn_port"`
		} `json:"configure_project"`
	}](r)
	if err != nil {
		return nil, err
	}
	if r.Vars["id"] != "configure-project" {
		return nil, httpapi.BadRequest("Unknown action %s", r.Vars["id"])
	}
	to, err := netip.ParseAddrPort(in.Configure.IP + ":" + strings.Trim(string(in.Configure.Port), `"`))
	if err != nil || !to.Addr().Is4() || to.Port() == 0 {
		return nil, httpapi.BadRequest("Invalid vpn_ip or vpn_port (want an IPv4 address, and 1 to 65535).")
	}
	return nil, vpn.New(r.Core, s.Service).Move(r.Context(), r.Caller, to)
}

package api

import (
	"net/http"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/compute/api/request"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
)

func (s *service) interfaceRoutes() []httpapi.Route {
	const all, one, policy = "/servers/{server_id}/os-interface", "/servers/{server_id}/os-interface/{id}",
		"os_compute_api:os-attach-interfaces:"
	return []httpapi.Route{
		{Method: http.MethodGet, Path: all, Rule: httpapi.ReaderOrAdmin(policy + "list"), Query: request.NoQuery,
			Handler: s.listInterfaces},
		{Method: http.MethodPost, Path: all, Rule: compute.RuleAttachInterface, Body: interfaceSchema,
			Handler: s.attachInterface},
		{Method: http.MethodGet, Path: one, Rule: httpapi.ReaderOrAdmin(policy + "show"), Query: request.NoQuery,
			Handler: s.showInterface},
		{Method: http.MethodDelete, Path: one, Rule: compute.RuleDetachInterface,
			Status: http.StatusAccepted, Handler: s.detachInterface},
	}
}

const addressSchema = `{"type": "string", "oneOf": [{"format": "ipv4"}, {"format": "ipv6"}]}`

var interfaceSchema = request.Schema(`{"type": "object", "additionalProperties": false, "properties": {
	"interfaceAttachment": {"type": "object", "additionalProperties": false, "properties": {
		"net_id": @uuid, "port_id": @uuid,
		"fixed_ips": {"type": "array", "minItems": 1, "maxItems": 1, "items": {"type": "object", "additionalProperties": false, "required": ["ip_address"],
			"properties": {"ip_address": ` + addressSchema + `}}},
		"tag": {"x-min": 49, "type": "string", "pattern": "^[^,/]*$", "minLength": 1, "maxLength": 60}}}}}`)

// tagged adds the tag of an interface or a volume to its view, which has it from 2.70 on. ""
// becomes null.
func tagged(r *httpapi.Request, view map[string]any, tag string) {
	switch {
	case r.Version < 70:
	case tag == "":
		view["tag"] = nil
	default:
		view["tag"] = tag
	}
}

func interfaceView(r *httpapi.Request, n *compute.Interface) map[string]any {
	ips := make([]map[string]string, len(n.FixedIPs))
	for i, ip := range n.FixedIPs {
		ips[i] = map[string]string{"subnet_id": ip.SubnetID, "ip_address": ip.Address}
	}
	v := map[string]any{"net_id": n.NetworkID, "port_id": n.PortID, "mac_addr": n.MAC, "port_state": n.State,
		"fixed_ips": ips}
	tagged(r, v, n.Tag)
	return v
}

// interfacesOf returns the instance in the path and its interfaces.
func (s *service) interfacesOf(r *httpapi.Request) (*instances.Instance, []compute.Interface, error) {
	_, ins, err := s.instance(r)
	if err != nil {
		return nil, nil, err
	}
	list, err := s.Interfaces.Interfaces(r.Context(), r.Caller, ins)
	return ins, list, err
}

func (s *service) listInterfaces(r *httpapi.Request) (any, error) {
	_, found, err := s.interfacesOf(r)
	if err != nil {
		return nil, err
	}
	list := make([]map[string]any, len(found))
	for i := range found {
		list[i] = interfaceView(r, &found[i])
	}
	return map[string]any{"interfaceAttachments": list}, nil
}

func (s *service) showInterface(r *httpapi.Request) (any, error) {
	_, found, err := s.interfacesOf(r)
	if err != nil {
		return nil, err
	}
	for i := range found {
		if found[i].PortID == r.Vars["id"] {
			return map[string]any{"interfaceAttachment": interfaceView(r, &found[i])}, nil
		}
	}
	return nil, compute.NoPort(r.Vars["id"])
}

func (s *service) attachInterface(r *httpapi.Request) (any, error) {
	body, err := body.Decode[struct {
		Interface struct {
			NetworkID string `json:"net_id"`
			PortID    string `json:"port_id"`
			FixedIPs  []struct {
				Address string `json:"ip_address"`
			} `json:"fixed_ips"`
			Tag string `json:"tag"`
		} `json:"interfaceAttachment"`
	}](r)
	if err != nil {
		return nil, err
	}
	spec := compute.InterfaceSpec{PortID: body.Interface.PortID, NetworkID: body.Interface.NetworkID,
		Tag: body.Interface.Tag}
	if ips := body.Interface.FixedIPs; len(ips) > 0 {
		spec.Address = ips[0].Address
	}
	made, err := s.AttachInterface(r.Context(), r.Caller, instanceID(r), spec)
	if err != nil {
		return nil, err
	}
	return map[string]any{"interfaceAttachment": interfaceView(r, made)}, nil
}

func (s *service) detachInterface(r *httpapi.Request) (any, error) {
	return nil, s.DetachInterface(r.Context(), r.Caller, instanceID(r), r.Vars["id"])
}

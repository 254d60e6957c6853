package api

import (
	"context"
	"fmt"
	"net/http"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/network"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// trunks serves trunks.
type trunks struct {
	*resource[structs.TrunkID, networks.Trunk, networks.Trunk]
	service *network.Service
}

func newTrunks(s *network.Service) trunks {
	type entity = networks.Trunk
	return trunks{newResource(s.Trunks, "trunk", "trunks", "/trunks", commonAttributes(s.Trunks, true, true),
		[]attribute[entity, entity]{
			{name: "admin_state_up", use: creates | updates | sorts, def: true, filter: asBool,
				get: func(_ view, v *entity) any { return !v.AdminDown },
				set: with(inverted, func(v *entity, down bool) { v.AdminDown = down })},
			{name: "port_id", use: creates | sorts | required, filter: exactly,
				get: func(_ view, v *entity) any { return string(v.PortID) },
				set: with(uuid[structs.PortID], func(v *entity, id structs.PortID) { v.PortID = id })},
			{name: "status", use: sorts, filter: exactly,
				get: func(r view, v *entity) any { return networks.TrunkStatus(r, v) }},
			{name: "sub_ports", use: creates, def: []string{},
				get: func(_ view, v *entity) any { return subportsOf(v.Subports) },
				set: with(newSubports, func(v *entity, all []networks.Subport) { v.Subports = all })},
		}), s}
}

func subportsOf(subports []networks.Subport) []map[string]any {
	all := []map[string]any{}
	for _, s := range subports {
		all = append(all, map[string]any{"port_id": s.PortID, "segmentation_type": "vlan", "segmentation_id": s.VLAN})
	}
	return all
}

// subportID decodes a subport whose tag does not matter.
func subportID(raw any) (s networks.Subport, err error) {
	o, err := object(raw, "port_id!", "segmentation_type", "segmentation_id")
	if err == nil {
		s.PortID, err = uuid[structs.PortID](o["port_id"])
	}
	return s, err
}

func subport(raw any) (networks.Subport, error) {
	s, err := subportID(raw)
	if err != nil {
		return s, err
	}
	o, _ := raw.(map[string]any)
	if o["segmentation_type"] == "inherit" {
		return s, nil // the service replaces the VLAN 0
	}
	s.VLAN, err = integer(1, networks.MaxVLAN)(o["segmentation_id"])
	if err != nil || o["segmentation_type"] != "vlan" {
		return s, typed("InvalidInput", "Invalid input for operation: invalid subport %s (want segmentation_type "+
			"inherit, or vlan and a segmentation_id from 1 to 4094).", raw)
	}
	return s, nil
}

// newSubports decodes subports, and refuses a list that repeats a port or a tag.
func newSubports(raw any) ([]networks.Subport, error) {
	all, err := list(subport)(raw)
	for i, s := range all {
		for _, earlier := range all[:i] {
			if s.PortID == earlier.PortID || (s.VLAN != 0 && s.VLAN == earlier.VLAN) {
				return nil, fmt.Errorf("subport %s repeats the port_id or segmentation_id of another", s.PortID)
			}
		}
	}
	return all, err
}

// trunkDetails describes the trunk of a parent port.
func trunkDetails(r view, p *networks.Port) any {
	v := networks.GetTrunk(r, p.TrunkID)
	if v == nil || !p.IsParent() {
		return nil
	}
	all := subportsOf(v.Subports)
	for i, s := range v.Subports {
		all[i]["mac_address"] = networks.GetPort(r, s.PortID).MAC
	}
	return map[string]any{"trunk_id": v.ID, "sub_ports": all}
}

func (k trunks) allRoutes() []httpapi.Route {
	return append(slices.Concat(k.routes(), k.updateRoute(k.update), k.tagRoutes()),
		k.action("add_subports", newSubports, k.service.AddSubports),
		k.action("remove_subports", list(subportID), k.service.RemoveSubports),
		httpapi.Route{Method: http.MethodGet, Path: "/trunks/{id}/get_subports", Rule: network.Rule("get_subports"),
			Handler: func(r *httpapi.Request) (any, error) {
				all, err := k.service.Subports(r.Context(), r.Caller, structs.TrunkID(r.Vars["id"]))
				return map[string]any{"sub_ports": subportsOf(all)}, err
			}})
}

// subportChange adds or removes subports.
type subportChange func(context.Context, policy.Caller, structs.TrunkID, []networks.Subport) (*networks.Trunk, error)

// action returns the route PUT /trunks/{id}/NAME. Its answer is the trunk without a key around it.
func (k trunks) action(name string, decode decoder[[]networks.Subport], change subportChange) httpapi.Route {
	handler := func(r *httpapi.Request) (any, error) {
		value, err := decodeArgument(r, "sub_ports")
		if err != nil {
			return nil, err
		}
		subports, err := decode(value)
		if err != nil {
			return nil, invalidValue("sub_ports", err)
		}
		v, err := change(r.Context(), r.Caller, structs.TrunkID(r.Vars["id"]), subports)
		body, err := k.answer(r, v, err)
		wrapped, _ := body.(map[string]any)
		return wrapped[k.name], err
	}
	return httpapi.Route{Method: http.MethodPut, Path: "/trunks/{id}/" + name, Rule: network.Rule(name),
		Handler: handler}
}

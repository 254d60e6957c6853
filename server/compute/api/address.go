package api

import (
	"net/http"
	"net/netip"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/compute/api/request"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
)

// lastAddressAction is the last microversion in which Nova passes changes of addresses on to the
// network service.
const lastAddressAction = 43

func (s *service) addressRoutes() []httpapi.Route {
	route := func(key, rule, value string, h httpapi.Handler) httpapi.Route {
		return httpapi.Route{Method: http.MethodPost, Path: "/servers/{id}/action", Action: key, Max: lastAddressAction,
			Rule: httpapi.MemberOrAdmin("os_compute_api:" + rule),
			Body: request.Action(key, value), Status: http.StatusAccepted, Handler: h}
	}
	return []httpapi.Route{
		{Method: http.MethodGet, Path: "/servers/{server_id}/ips",
			Rule: httpapi.ReaderOrAdmin("os_compute_api:ips:index"), Query: request.NoQuery, Handler: s.listAddresses},
		{Method: http.MethodGet, Path: "/servers/{server_id}/ips/{id}",
			Rule: httpapi.ReaderOrAdmin("os_compute_api:ips:show"), Query: request.NoQuery, Handler: s.showAddresses},
		route("addFixedIp", "os-multinic:add",
			`{"type": "object", "additionalProperties": false, "required": ["networkId"], "properties": {
			"networkId": {"type": ["string", "number"], "minLength": 1, "maxLength": 36}}}`, s.addFixedIP),
		route("removeFixedIp", "os-multinic:remove",
			`{"type": "object", "additionalProperties": false, "required": ["address"], "properties": {
			"address": `+addressSchema+`}}`, s.removeFixedIP),
		route("addFloatingIp", "os-floating-ips:add",
			`{"type": "object", "additionalProperties": false, "required": ["address"], "properties": {
			"address": `+addressSchema+`, "fixed_address": `+addressSchema+`}}`, s.addFloatingIP),
		route("removeFloatingIp", "os-floating-ips:remove",
			`{"type": "object", "additionalProperties": false, "required": ["address"], "properties": {
			"address": `+addressSchema+`}}`, s.removeFloatingIP),
	}
}

type addressView struct {
	Version int    `json:"version"`
	Address string `json:"addr"`
}

func viewAddress(text string) addressView {
	v := addressView{Version: 4, Address: text}
	if a, err := netip.ParseAddr(text); err == nil && a.Is6() {
		v.Version = 6
	}
	return v
}

// addresses returns an instance's addresses by the network's name. Floating addresses follow the
// fixed address that they are associated with.
func addresses(list []compute.Interface) map[string][]addressView {
	all := map[string][]addressView{}
	for _, n := range list {
		of := all[n.Network]
		if of == nil {
			of = []addressView{}
		}
		for _, ip := range n.FixedIPs {
			of = append(of, viewAddress(ip.Address))
			for _, f := range ip.Floating {
				of = append(of, viewAddress(f))
			}
		}
		all[n.Network] = of
	}
	return all
}

func (s *service) listAddresses(r *httpapi.Request) (any, error) {
	_, list, err := s.interfacesOf(r)
	if err != nil {
		return nil, err
	}
	return map[string]any{"addresses": addresses(list)}, nil
}

func (s *service) showAddresses(r *httpapi.Request) (any, error) {
	_, list, err := s.interfacesOf(r)
	if err != nil {
		return nil, err
	}
	label := r.Vars["id"]
	of, ok := addresses(list)[label]
	if !ok {
		return nil, httpapi.NotFound("Instance is not a member of specified network")
	}
	return map[string]any{label: of}, nil
}

// unlocked returns the instance in the path unless it is locked. Nova answers 400 to these actions
// on a locked instance, and 409 to all others.
func (s *service) unlocked(r *httpapi.Request) (*instances.Instance, error) {
	_, ins, err := s.instance(r)
	if err == nil && ins.Locked && !r.Caller.IsAdmin() {
		return nil, httpapi.BadRequest("Instance %s is locked", ins.ID)
	}
	return ins, err
}

func (s *service) addFixedIP(r *httpapi.Request) (any, error) {
	body, err := body.Decode[struct {
		Add struct {
			NetworkID body.FlexText `json:"networkId"`
		} `json:"addFixedIp"`
	}](r)
	if err != nil {
		return nil, err
	}
	ins, err := s.unlocked(r)
	if err != nil {
		return nil, err
	}
	return nil, s.Interfaces.AddFixedIP(r.Context(), r.Caller, ins, string(body.Add.NetworkID))
}

func (s *service) removeFixedIP(r *httpapi.Request) (any, error) {
	body, err := body.Decode[struct {
		Remove struct {
			Address string `json:"address"`
		} `json:"removeFixedIp"`
	}](r)
	if err != nil {
		return nil, err
	}
	ins, err := s.unlocked(r)
	if err != nil {
		return nil, err
	}
	return nil, s.Interfaces.RemoveFixedIP(r.Context(), r.Caller, ins, body.Remove.Address)
}

func (s *service) addFloatingIP(r *httpapi.Request) (any, error) {
	body, err := body.Decode[struct {
		Add struct {
			Address string `json:"address"`
			Fixed   string `json:"fixed_address"`
		} `json:"addFloatingIp"`
	}](r)
	if err != nil {
		return nil, err
	}
	_, ins, err := s.instance(r)
	if err != nil {
		return nil, err
	}
	list, err := s.Interfaces.Interfaces(r.Context(), r.Caller, ins)
	if err != nil {
		return nil, err
	}
	fixed, err := fixedAddress(ins, list, body.Add.Address, body.Add.Fixed)
	if err != nil {
		return nil, err
	}
	return nil, s.Interfaces.AssociateFloatingIP(r.Context(), r.Caller, ins, body.Add.Address, fixed)
}

// fixedAddress returns the fixed address to associate a floating address with: the requested one,
// or else the instance's first IPv4 address.
func fixedAddress(ins *instances.Instance, list []compute.Interface, floating, requested string) (string, error) {
	var all []string
	for _, n := range list {
		for _, ip := range n.FixedIPs {
			all = append(all, ip.Address)
		}
	}
	switch {
	case len(list) == 0:
		return "", httpapi.BadRequest("Instance network is not ready yet")
	case len(all) == 0:
		return "", httpapi.BadRequest("No fixed IPs associated to instance")
	case requested != "" && !slices.Contains(all, requested):
		return "", httpapi.BadRequest("Specified fixed address not assigned to instance")
	case requested != "":
		return requested, nil
	}
	for _, a := range all {
		if viewAddress(a).Version == 4 {
			return a, nil
		}
	}
	return "", httpapi.BadRequest("Unable to associate floating IP %s to any fixed IPs for instance %s. Instance "+
		"has no fixed IPv4 addresses to associate.", floating, ins.ID)
}

// removeFloatingIP looks the address up before the instance, like Nova: an address of another
// instance is a conflict, even if the instance in the path does not exist.
func (s *service) removeFloatingIP(r *httpapi.Request) (any, error) {
	body, err := body.Decode[struct {
		Remove struct {
			Address string `json:"address"`
		} `json:"removeFloatingIp"`
	}](r)
	if err != nil {
		return nil, err
	}
	address := body.Remove.Address
	list, err := s.FloatingIPs.FloatingIPs(r.Context(), r.Caller)
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(list, func(f compute.FloatingIP) bool { return f.Address == address })
	switch {
	case i < 0:
		return nil, httpapi.NotFound("floating IP not found")
	case string(list[i].InstanceID) != r.Vars["id"]:
		return nil, httpapi.Conflict("Floating IP %s is not associated with instance %s.", address, r.Vars["id"])
	}
	_, ins, err := s.instance(r)
	if err != nil {
		return nil, err
	}
	return nil, s.Interfaces.DisassociateFloatingIP(r.Context(), r.Caller, ins, address)
}

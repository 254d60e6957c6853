package api

import (
	"net/http"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/network"
)

// vnicNormal is the vnic_type of tap devices. It is stored as "".
const vnicNormal = "normal"

// vnicType accepts the types of Neutron.
func vnicType(raw any) (string, error) {
	t, err := oneOf(vnicNormal, "direct", "macvtap", "baremetal", "direct-physical", "virtio-forwarder", "smart-nic",
		"vdpa", "accelerator-direct", "accelerator-direct-physical", "remote-managed")(raw)
	if t == vnicNormal {
		t = ""
	}
	return t, err
}

func vnicOf(t string) string {
	if t == "" {
		return vnicNormal
	}
	return t
}

// vifType returns the type of the device by which a host connects a port.
func vifType(b *networks.Binding, vnic string) string {
	switch {
	case b.Failed != "":
		return "binding_failed"
	case b.Host == "" || b.Left:
		return "unbound"
	case vnic == networks.VNICDirect:
		return "hw_veb"
	}
	return "tap"
}

// vifDetails tells Compute whether the host's network agent filters the traffic of the port.
func vifDetails(b *networks.Binding, vnic string) any {
	kind := vifType(b, vnic)
	if kind != "tap" && kind != "hw_veb" {
		return struct{}{}
	}
	return map[string]any{"port_filter": kind == "tap", "connectivity": "l2", "bound_drivers": map[string]string{
		"0": "kilonova"}}
}

func bindingAttributes() []portAttribute {
	type entity = networks.Port
	type spec = networks.PortSpec
	return []portAttribute{
		{name: "binding:vif_type", get: func(_ view, p *entity) any { return vifType(&p.Binding, p.VNICType) }},
		{name: "binding:vif_details", get: func(_ view, p *entity) any { return vifDetails(&p.Binding, p.VNICType) }},
		{name: "binding:vnic_type", use: creates | updates, def: vnicNormal,
			get: func(_ view, p *entity) any { return vnicOf(p.VNICType) },
			set: with(vnicType, func(p *spec, t string) { p.Port.VNICType = t })},
		{name: "binding:host_id", use: creates | updates, def: unset, filter: exactly,
			get: func(_ view, p *entity) any { return p.Binding.Host },
			set: with(optional(text(255)), func(p *spec, host string) { p.Port.Binding.Host = host })},
		{name: "binding:profile", use: creates | updates, def: unset,
			get: func(_ view, p *entity) any { return profileOf(&p.Binding) },
			set: with(optional(anyObject), func(p *spec, profile []byte) { p.Port.Binding.Profile = profile })},
	}
}

// bindings serves the bindings of a port.
type bindings struct{ *network.Service }

func (b bindings) routes() []httpapi.Route {
	const all, one = "/ports/{id}/bindings", "/ports/{id}/bindings/{host}"
	return []httpapi.Route{
		{Method: http.MethodGet, Path: all, Rule: network.Rule("get_port_binding"), Handler: b.list},
		{Method: http.MethodPost, Path: all, Rule: network.Rule("create_port_binding"), Status: http.StatusCreated,
			Handler: b.create},
		{Method: http.MethodGet, Path: one, Rule: network.Rule("get_port_binding"), Handler: b.show},
		{Method: http.MethodPut, Path: one, Rule: network.Rule("update_port_binding"), Handler: b.update},
		{Method: http.MethodDelete, Path: one, Rule: network.Rule("delete_port_binding"), Status: http.StatusNoContent,
			Handler: b.remove},
		{Method: http.MethodPut, Path: one + "/activate", Rule: network.Rule("activate"), Handler: b.activate},
	}
}

func portID(r *httpapi.Request) structs.PortID { return structs.PortID(r.Vars["id"]) }

func bindingView(b *network.Binding) map[string]any {
	status := "INACTIVE"
	if b.Active {
		status = "ACTIVE"
	}
	return map[string]any{"host": b.Host, "vif_type": vifType(&b.Binding, b.VNICType),
		"vif_details": vifDetails(&b.Binding, b.VNICType),
		"vnic_type":   vnicOf(b.VNICType), "profile": profileOf(&b.Binding), "status": status}
}

func wrapBinding(b *network.Binding, err error) (any, error) {
	if err != nil {
		return nil, err
	}
	return map[string]any{"binding": bindingView(b)}, nil
}

// list answers GET /ports/{id}/bindings.
func (b bindings) list(r *httpapi.Request) (any, error) {
	found, err := b.Bindings(r.Context(), r.Caller, portID(r))
	if err != nil {
		return nil, err
	}
	var all []map[string]any
	for i := range found {
		all = append(all, bindingView(&found[i]))
	}
	return listObjects(r, "bindings", all, map[string]filter{"host": exactly, "vif_type": exactly,
		"vnic_type": exactly, "status": exactly})
}

// spec decodes a binding.
func (b bindings) spec(r *httpapi.Request) (spec network.BindingSpec, err error) {
	o, err := decodeObject(r, "binding")
	if err != nil {
		return spec, err
	}
	if _, err := object(o, "host", "vnic_type", "profile", "project_id", "tenant_id"); err != nil {
		return spec, httpapi.BadRequest("Unrecognized attribute(s): %s", err)
	}
	if raw, has := o["host"]; has {
		if spec.Host, err = text(255)(raw); err != nil {
			return spec, httpapi.BadRequest("Invalid input for host. Reason: %s.", err)
		}
	}
	if raw, has := o["vnic_type"]; has {
		t, err := vnicType(raw)
		if err != nil {
			return spec, httpapi.BadRequest("Invalid input for vnic_type. Reason: %s.", err)
		}
		spec.VNICType = &t
	}
	if raw, has := o["profile"]; has && raw != nil {
		if spec.Profile, err = anyObject(raw); err != nil {
			return spec, httpapi.BadRequest("Invalid input for profile. Reason: %s.", err)
		}
	}
	return spec, nil
}

// create answers POST /ports/{id}/bindings.
func (b bindings) create(r *httpapi.Request) (any, error) {
	spec, err := b.spec(r)
	if err != nil {
		return nil, err
	}
	if spec.Host == "" {
		return nil, httpapi.BadRequest("Failed to parse request. Required attribute 'host' not specified")
	}
	return wrapBinding(b.CreateBinding(r.Context(), r.Caller, portID(r), spec))
}

// show answers GET /ports/{id}/bindings/{host}.
func (b bindings) show(r *httpapi.Request) (any, error) {
	return wrapBinding(b.Binding(r.Context(), r.Caller, portID(r), r.Vars["host"]))
}

// update answers PUT /ports/{id}/bindings/{host}.
func (b bindings) update(r *httpapi.Request) (any, error) {
	spec, err := b.spec(r)
	if err != nil {
		return nil, err
	}
	return wrapBinding(b.UpdateBinding(r.Context(), r.Caller, portID(r), r.Vars["host"], spec))
}

// remove answers DELETE /ports/{id}/bindings/{host}.
func (b bindings) remove(r *httpapi.Request) (any, error) {
	return nil, b.DeleteBinding(r.Context(), r.Caller, portID(r), r.Vars["host"])
}

// activate answers PUT /ports/{id}/bindings/{host}/activate. The answer has no key around the
// binding.
func (b bindings) activate(r *httpapi.Request) (any, error) {
	active, err := b.ActivateBinding(r.Context(), r.Caller, portID(r), r.Vars["host"])
	if err != nil {
		return nil, err
	}
	return bindingView(active), nil
}

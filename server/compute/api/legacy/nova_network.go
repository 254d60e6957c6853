package legacy

import (
	"cmp"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strconv"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/compute/api/request"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
	"github.com/kilonova-cloud/kilonova/server/network"
)

var (
	ruleNetworks       = httpapi.Admin("os_compute_api:os-networks")
	ruleTenantNetworks = httpapi.MemberOrAdmin("os_compute_api:os-tenant-networks")
)

const newNetwork = `{"type": "object", "additionalProperties": false, "required": ["network"], "properties": {
	"network": {"type": "object", "additionalProperties": false, "required": ["label"], "properties": {
		"label": @text255, "cidr": @text, "cidr_v6": @text`

var (
	tenantNetworkSchema = request.Schema(newNetwork + `}}}}`)
	networkSchema       = request.Schema(newNetwork + `, "gateway": @text, "gateway_v6": @text, "dns1": @text,
		"dns2": @text, "allowed_start": @text, "allowed_end": @text, "enable_dhcp": {"type": "boolean"},
		"mtu": ` + positive + `, "project_id": @uuid}}}}`)
	associateSchema = request.Schema(
		`{"type": "object", "additionalProperties": false, "required": ["id"], "properties": {"id": @uuid}}`)
)

// networkHandler is a handler that needs the cluster's own Network service.
type networkHandler func(*httpapi.Request, *network.Service) (any, error)

func (s *service) withNetworks(h networkHandler) httpapi.Handler {
	return func(r *httpapi.Request) (any, error) {
		n := s.OwnNetworks()
		if n == nil {
			return nil, structs.Errorf(structs.KindNotSupported, "This route needs the built-in Network service.")
		}
		return h(r, n)
	}
}

func init() {
	revivals = append(revivals, func(s *service) []httpapi.Route {
		const post, accepted = http.MethodPost, http.StatusAccepted
		return []httpapi.Route{
			{Method: post, Path: "/os-networks", Rule: ruleNetworks, Body: networkSchema,
				Handler: s.withNetworks(createNetwork)},
			{Method: post, Path: "/os-tenant-networks", Rule: ruleTenantNetworks, Body: tenantNetworkSchema,
				Handler: s.withNetworks(createNetwork)},
			{Method: http.MethodDelete, Path: "/os-networks/{id}", Rule: ruleNetworks, Status: accepted,
				Handler: s.withNetworks(deleteNetwork)},
			{Method: http.MethodDelete, Path: "/os-tenant-networks/{id}", Rule: ruleTenantNetworks, Status: accepted,
				Handler: s.withNetworks(deleteNetwork)},
			{Method: post, Path: "/os-networks/add", Rule: ruleNetworks, Body: associateSchema, Status: accepted,
				Handler: s.withNetworks(associateNetwork)},
			{Method: post, Path: "/os-networks/{id}/action", Action: "disassociate", Rule: ruleNetworks,
				Status: accepted, Handler: s.withNetworks(disassociateNetwork)},
			{Method: post, Path: "/os-networks/{id}/action", Action: "disassociate_project", Rule: ruleNetworks,
				Status: accepted, Handler: s.withNetworks(disassociateNetwork)},
		}
	})
}

type networkBody struct {
	Network struct {
		Label     string            `json:"label"`
		CIDR      string            `json:"cidr"`
		CIDR6     string            `json:"cidr_v6"`
		Gateway   string            `json:"gateway"`
		Gateway6  string            `json:"gateway_v6"`
		DNS1      string            `json:"dns1"`
		DNS2      string            `json:"dns2"`
		First     string            `json:"allowed_start"`
		Last      string            `json:"allowed_end"`
		DHCP      *bool             `json:"enable_dhcp"`
		MTU       body.FlexText     `json:"mtu"`
		ProjectID structs.ProjectID `json:"project_id"`
	} `json:"network"`
}

// subnets returns the subnets of a new network.
func (b *networkBody) subnets() (all []network.Creation[network.SubnetSpec], err error) {
	in := &b.Network
	address := func(text string) (a netip.Addr) {
		if a, _ = netip.ParseAddr(text); text != "" && (!a.IsValid() || a.Zone() != "") {
			err = httpapi.BadRequest("%.80q is not a valid IP address.", text)
		}
		return a
	}
	add := func(version int, cidr, gateway string, v networks.Subnet) {
		if v.CIDR, _ = netip.ParsePrefix(cidr); !v.CIDR.IsValid() {
			err = httpapi.BadRequest("%.80q is not a valid IP network (want cidr, cidr_v6 or both).", cidr)
		}
		v.Name, v.Gateway, v.NoDHCP = in.Label, address(gateway), in.DHCP != nil && !*in.DHCP
		if err == nil && v.Pools != nil {
			v.Pools = completePool(&v)
		}
		all = append(all, network.Creation[network.SubnetSpec]{Spec: network.SubnetSpec{Subnet: v, IPVersion: version,
			AutoGateway: gateway == "", AutoPools: v.Pools == nil}})
	}
	if in.CIDR6 == "" || cmp.Or(in.CIDR, in.Gateway, in.DNS1, in.DNS2, in.First, in.Last) != "" {
		var v networks.Subnet
		for _, text := range []string{in.DNS1, in.DNS2} {
			if text != "" {
				v.NameServers = append(v.NameServers, address(text))
			}
		}
		if in.First != "" || in.Last != "" {
			v.Pools = []networks.AddressRange{{First: address(in.First), Last: address(in.Last)}}
		}
		add(4, in.CIDR, in.Gateway, v)
	}
	if in.CIDR6 != "" || in.Gateway6 != "" {
		add(6, in.CIDR6, in.Gateway6, networks.Subnet{RAMode: networks.ModeSLAAC, AddressMode: networks.ModeSLAAC})
	}
	return all, err
}

// completePool returns the pools for one that may lack an end. It then reaches to that end of the subnet, without
// the gateway.
func completePool(v *networks.Subnet) []networks.AddressRange {
	asked, hosts := v.Pools[0], networks.HostAddresses(v.CIDR.Masked())
	if asked.First.IsValid() && asked.Last.IsValid() {
		return v.Pools
	}
	whole := networks.AddressRange{First: cmp.Or(asked.First, hosts.First), Last: cmp.Or(asked.Last, hosts.Last)}
	gateway := cmp.Or(v.Gateway, hosts.First)
	if !hosts.Contains(cmp.Or(asked.First, asked.Last)) || !whole.Contains(gateway) || whole.First == whole.Last {
		return []networks.AddressRange{whole} // the service refuses a wrong one
	}
	return slices.DeleteFunc([]networks.AddressRange{{First: whole.First, Last: gateway.Prev()},
		{First: gateway.Next(), Last: whole.Last}}, func(p networks.AddressRange) bool { return p.Last.Less(p.First) })
}

// describeSubnet fills the fields of a subnet into a networkView.
func describeSubnet(v map[string]any, s *networks.Subnet) {
	var gateway any
	if s.Gateway.IsValid() {
		gateway = s.Gateway
	}
	if s.IPVersion() == 6 {
		v["cidr_v6"], v["gateway_v6"], v["netmask_v6"] = s.CIDR, gateway, strconv.Itoa(s.CIDR.Bits())
		return
	}
	v["cidr"], v["gateway"], v["broadcast"] = s.CIDR, gateway, networks.LastAddress(s.CIDR)
	v["netmask"] = net.IP(net.CIDRMask(s.CIDR.Bits(), 32)).String()
	for i, server := range s.NameServers {
		v["dns"+strconv.Itoa(i+1)] = server
	}
}

func createNetwork(r *httpapi.Request, n *network.Service) (any, error) {
	b, err := body.Decode[networkBody](r)
	if err != nil {
		return nil, err
	}
	subnets, err := b.subnets()
	if err != nil {
		return nil, err
	}
	in := &b.Network
	spec := networks.Network{Resource: networks.Resource{Name: in.Label, ProjectID: in.ProjectID}}
	spec.MTU, _ = strconv.Atoi(string(in.MTU)) // 0 without one; the service refuses one that is too large
	made, err := n.CreateWithSubnets(r.Context(), r.Caller, network.Creation[networks.Network]{Spec: spec}, subnets)
	if err != nil {
		return nil, err
	}
	v := networkView(r, &compute.Network{ID: string(made.ID), Name: made.Name})
	rd, err := r.Core.Read(r.Context())
	if err != nil {
		return nil, err
	}
	for _, s := range networks.SubnetsOf(rd, made.ID) {
		describeSubnet(v, s)
	}
	if r.Caller.IsAdmin() {
		v["mtu"], v["project_id"], v["enable_dhcp"] = made.MTU, made.ProjectID, in.DHCP == nil || *in.DHCP
	}
	return map[string]any{"network": v}, nil
}

func deleteNetwork(r *httpapi.Request, n *network.Service) (any, error) {
	return nil, n.Networks.Delete(r.Context(), r.Caller, structs.NetworkID(r.Vars["id"]), nil)
}

func associateNetwork(r *httpapi.Request, n *network.Service) (any, error) {
	b, err := body.Decode[struct {
		ID structs.NetworkID `json:"id"`
	}](r)
	if err != nil {
		return nil, err
	}
	return nil, n.Associate(r.Context(), r.Caller, b.ID)
}

func disassociateNetwork(r *httpapi.Request, n *network.Service) (any, error) {
	return nil, n.Disassociate(r.Context(), r.Caller, structs.NetworkID(r.Vars["id"]))
}

package legacy

import (
	"net/http"
	"net/netip"

	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/network"
)

var ruleFixedIPs = httpapi.Admin("os_compute_api:os-fixed-ips")

func init() {
	revivals = append(revivals, func(s *service) []httpapi.Route {
		action := func(name string) httpapi.Route {
			return httpapi.Route{Method: http.MethodPost, Path: "/os-fixed-ips/{id}/action", Action: name,
				Rule: ruleFixedIPs, Status: http.StatusAccepted,
				Handler: s.withNetworks(func(r *httpapi.Request, n *network.Service) (any, error) {
					a, err := fixedAddress(r)
					if err != nil {
						return nil, err
					}
					return nil, n.ReserveFixedIP(r.Context(), r.Caller, a, name == "reserve")
				})}
		}
		return []httpapi.Route{action("reserve"), action("unreserve"), {Method: http.MethodGet,
			Path: "/os-fixed-ips/{id}", Rule: ruleFixedIPs, Query: anyQuery, Handler: s.withNetworks(showFixedIP)}}
	})
}

func fixedAddress(r *httpapi.Request) (netip.Addr, error) {
	a, err := netip.ParseAddr(r.Vars["id"])
	if err != nil || a.Zone() != "" {
		return a, httpapi.BadRequest("Fixed IP address %.80q is invalid.", r.Vars["id"])
	}
	return a, nil
}

func showFixedIP(r *httpapi.Request, n *network.Service) (any, error) {
	a, err := fixedAddress(r)
	if err != nil {
		return nil, err
	}
	subnet, p, err := n.FixedIP(r.Context(), r.Caller, a)
	if err != nil {
		return nil, err
	}
	v := map[string]any{"address": a, "cidr": subnet.CIDR, "host": nil, "hostname": nil,
		"reserved": p != nil && p.DeviceOwner == network.OwnerReserved}
	if p != nil {
		v["host"], v["hostname"] = textOrNull(p.Binding.Host), textOrNull(p.Hostname)
	}
	return map[string]any{"fixed_ip": v}, nil
}

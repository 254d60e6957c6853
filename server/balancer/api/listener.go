package api

import (
	"net/http"
	"net/netip"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/server/balancer"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
)

const forwardedFor = "X-Forwarded-For"

// absentOfListener is like absentOfBalancer.
var absentOfListener = object{"default_tls_container_ref": nil, "sni_container_refs": []string{},
	"client_ca_tls_container_ref": nil, "client_authentication": "NONE", "client_crl_container_ref": nil,
	"tls_ciphers": nil, "tls_versions": nil, "alpn_protocols": nil, "l7policies": []object{}, "hsts_max_age": nil,
	"hsts_include_subdomains": false, "hsts_preload": false}

func (h handlers) listenerRoutes() []httpapi.Route {
	k := &resource{handlers: h, kind: balancer.Listeners, one: "listener", many: "listeners", views: (*view).listeners,
		parent: func(f fields) (balancer.Ref, error) {
			var in struct {
				ID string `json:"loadbalancer_id" required:"true"`
			}
			err := f.take(&in)
			return balancer.Ref{Kind: balancer.Balancers, ID: in.ID}, err
		},
		add: addListener,
		change: func(b *networks.Balancer, _, id string, f fields) error {
			i, err := findListener(b, id)
			if err != nil {
				return err
			}
			return decodeListener(&b.Listeners[i], f)
		},
		remove: func(b *networks.Balancer, _, id string) error {
			i, err := findListener(b, id)
			if err == nil {
				b.Listeners = slices.Delete(b.Listeners, i, i+1)
			}
			return err
		}}
	return append(k.routes(), httpapi.Route{Method: http.MethodGet, Path: k.path() + "/{id}/stats",
		Rule: balancer.RuleListenerStats, Handler: k.stats})
}

func findListener(b *networks.Balancer, id string) (int, error) {
	i := slices.IndexFunc(b.Listeners, func(l networks.Listener) bool { return l.ID == id })
	if i < 0 {
		return 0, balancer.Listeners.NotFound(id)
	}
	return i, nil
}

func (v *view) listeners(string) []object {
	all := []object{}
	for i := range v.Listeners {
		l := &v.Listeners[i]
		headers := object{}
		if l.ForwardedFor {
			headers[forwardedFor] = "true"
		}
		all = append(all, v.part(&l.Part, v.status.Listener(l), absentOfListener, object{
			"loadbalancers": []object{{"id": v.ID}}, "protocol": l.Protocol, "protocol_port": l.Port,
			"default_pool_id": orNil(l.PoolID), "connection_limit": l.ConnectionLimit, "allowed_cidrs": l.Allowed,
			"insert_headers": headers, "timeout_client_data": l.Timeouts.ClientData,
			"timeout_member_data": l.Timeouts.MemberData, "timeout_member_connect": l.Timeouts.MemberConnect,
			"timeout_tcp_inspect": l.Timeouts.Inspect}))
	}
	return all
}

func addListener(b *networks.Balancer, _ string, f fields) (id string, err error) {
	var in struct {
		Protocol string `json:"protocol" required:"true"`
		Port     int    `json:"protocol_port" required:"true"`
		Pool     fields `json:"default_pool"`
	}
	l := networks.NewListener()
	if err := decodeListener(&l, f, &in); err != nil {
		return "", err
	}
	l.Protocol, l.Port = in.Protocol, in.Port
	if in.Pool != nil && l.PoolID != "" {
		return "", httpapi.BadRequest("A listener takes default_pool or default_pool_id, not both.")
	}
	if in.Pool != nil {
		l.PoolID, err = addPool(b, "", in.Pool)
	}
	b.Listeners = append(b.Listeners, l)
	return l.ID, err
}

func decodeListener(l *networks.Listener, f fields, further ...any) error {
	in := struct {
		PoolID          *string           `json:"default_pool_id"`
		ConnectionLimit int               `json:"connection_limit"`
		Allowed         []netip.Prefix    `json:"allowed_cidrs"`
		Headers         map[string]string `json:"insert_headers"`
		ClientData      int               `json:"timeout_client_data"`
		MemberData      int               `json:"timeout_member_data"`
		MemberConnect   int               `json:"timeout_member_connect"`
		Inspect         int               `json:"timeout_tcp_inspect"`
	}{&l.PoolID, l.ConnectionLimit, l.Allowed, nil, l.Timeouts.ClientData, l.Timeouts.MemberData,
		l.Timeouts.MemberConnect, l.Timeouts.Inspect}
	_, newHeaders := f["insert_headers"]
	if err := f.decode(&l.Part, absentOfListener, append(further, &in)...); err != nil {
		return err
	}
	l.PoolID = orZero(in.PoolID)
	l.ConnectionLimit, l.Allowed = in.ConnectionLimit, nil
	l.Timeouts = networks.Timeouts{ClientData: in.ClientData, MemberData: in.MemberData,
		MemberConnect: in.MemberConnect, Inspect: in.Inspect}
	for _, from := range in.Allowed {
		l.Allowed = append(l.Allowed, from.Masked())
	}
	l.ForwardedFor = l.ForwardedFor && !newHeaders
	for name, value := range in.Headers {
		switch {
		case strings.EqualFold(value, "false"):
		case strings.EqualFold(value, "true") && name == forwardedFor:
			l.ForwardedFor = true
		default:
			return httpapi.BadRequest(`Invalid insert_headers (want only %q, with "true" or "false").`, forwardedFor)
		}
	}
	return nil
}

func orZero[T any](p *T) (v T) {
	if p != nil {
		v = *p
	}
	return v
}

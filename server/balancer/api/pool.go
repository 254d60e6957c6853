package api

import (
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/server/balancer"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
)

// absentOfPool is like absentOfBalancer.
var absentOfPool = object{"tls_enabled": false, "tls_container_ref": nil, "ca_tls_container_ref": nil,
	"crl_container_ref": nil, "tls_ciphers": nil, "tls_versions": nil, "alpn_protocols": nil}

func (h handlers) poolRoutes() []httpapi.Route {
	k := &resource{handlers: h, kind: balancer.Pools, one: "pool", many: "pools", views: (*view).pools,
		parent: parentOfPool, add: addPool,
		change: func(b *networks.Balancer, _, id string, f fields) error {
			p, err := findPool(b, id)
			if err != nil {
				return err
			}
			return decodePool(p, f)
		},
		remove: func(b *networks.Balancer, _, id string) error {
			p, err := findPool(b, id)
			if err != nil {
				return err
			}
			for _, l := range b.ListenersOf(p) {
				l.PoolID = ""
			}
			b.Pools = slices.DeleteFunc(b.Pools, func(p networks.Pool) bool { return p.ID == id })
			return nil
		}}
	return k.routes()
}

func findPool(b *networks.Balancer, id string) (*networks.Pool, error) {
	if p := b.Pool(id); p != nil {
		return p, nil
	}
	return nil, balancer.Pools.NotFound(id)
}

// parentOfPool leaves listener_id in the request, for addPool.
func parentOfPool(f fields) (balancer.Ref, error) {
	var own struct {
		ID string `json:"loadbalancer_id"`
	}
	var listener struct {
		ID string `json:"listener_id"`
	}
	if err := f.take(&own); err != nil || own.ID != "" {
		return balancer.Ref{Kind: balancer.Balancers, ID: own.ID}, err
	}
	if err := f.clone().take(&listener); err != nil || listener.ID != "" {
		return balancer.Ref{Kind: balancer.Listeners, ID: listener.ID}, err
	}
	return balancer.Ref{}, httpapi.BadRequest("Must provide at least one of: loadbalancer_id, listener_id")
}

func (v *view) pools(string) []object {
	all := []object{}
	for i := range v.Pools {
		p := &v.Pools[i]
		o := v.part(&p.Part, v.status.Pool(p), absentOfPool, object{"protocol": p.Protocol, "lb_algorithm": p.Algorithm,
			"session_persistence": nil, "healthmonitor_id": nil, "loadbalancers": []object{{"id": v.ID}},
			"listeners": ids(v.ListenersOf(p), func(l *networks.Listener) string { return l.ID }),
			"members":   ids(p.Members, func(m networks.PoolMember) string { return m.ID })})
		if p.Sticky {
			o["session_persistence"] = object{"type": networks.SourceIP, "cookie_name": nil}
		}
		if p.Monitor != nil {
			o["healthmonitor_id"] = p.Monitor.ID
		}
		all = append(all, o)
	}
	return all
}

func addPool(b *networks.Balancer, _ string, f fields) (id string, err error) {
	var in struct {
		Protocol   string   `json:"protocol" required:"true"`
		ListenerID string   `json:"listener_id"`
		Members    []fields `json:"members"`
		Monitor    fields   `json:"healthmonitor"`
	}
	var p networks.Pool
	if err := decodePool(&p, f, &in); err != nil {
		return "", err
	}
	p.Protocol = in.Protocol
	b.Pools = append(b.Pools, p)
	if in.ListenerID != "" {
		i, err := findListener(b, in.ListenerID)
		if err != nil {
			return "", err
		}
		if b.Listeners[i].PoolID != "" {
			return "", httpapi.Conflict("A default pool already exists for listener %s.", in.ListenerID)
		}
		b.Listeners[i].PoolID = p.ID
	}
	for _, member := range in.Members {
		if _, err := addMember(b, p.ID, member); err != nil {
			return "", err
		}
	}
	if in.Monitor != nil {
		_, err = addMonitor(b, p.ID, in.Monitor)
	}
	return p.ID, err
}

func decodePool(p *networks.Pool, f fields, further ...any) error {
	in := struct {
		Algorithm   string `json:"lb_algorithm"`
		Persistence fields `json:"session_persistence"`
	}{Algorithm: p.Algorithm}
	_, newPersistence := f["session_persistence"]
	if err := f.decode(&p.Part, absentOfPool, append(further, &in)...); err != nil {
		return err
	}
	p.Algorithm = in.Algorithm
	if !newPersistence {
		return nil
	}
	var persistence struct {
		Type string `json:"type"`
	}
	if err := in.Persistence.take(&persistence); err != nil {
		return err
	}
	p.Sticky = persistence.Type != ""
	if p.Sticky && persistence.Type != networks.SourceIP {
		return httpapi.BadRequest("Session persistence %.80s is not supported by this cloud (want SOURCE_IP).",
			persistence.Type)
	}
	return in.Persistence.finish(object{"cookie_name": nil, "persistence_timeout": nil, "persistence_granularity": nil})
}

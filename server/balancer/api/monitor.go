package api

import (
	"cmp"
	"net/http"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/server/balancer"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
)

// absentOfMonitor is like absentOfBalancer.
var absentOfMonitor = object{"http_version": nil, "domain_name": nil}

func (h handlers) monitorRoutes() []httpapi.Route {
	k := &resource{handlers: h, kind: balancer.Monitors, one: "healthmonitor", many: "healthmonitors",
		views: (*view).monitors, add: addMonitor,
		parent: func(f fields) (balancer.Ref, error) {
			var in struct {
				ID string `json:"pool_id" required:"true"`
			}
			err := f.take(&in)
			return balancer.Ref{Kind: balancer.Pools, ID: in.ID}, err
		},
		change: func(b *networks.Balancer, _, id string, f fields) error {
			p, err := findMonitored(b, id)
			if err != nil {
				return err
			}
			return decodeMonitor(p.Monitor, f)
		},
		remove: func(b *networks.Balancer, _, id string) error {
			p, err := findMonitored(b, id)
			if err == nil {
				p.Monitor = nil
			}
			return err
		}}
	return k.routes()
}

// findMonitored returns the pool of a monitor.
func findMonitored(b *networks.Balancer, id string) (*networks.Pool, error) {
	for i := range b.Pools {
		if p := &b.Pools[i]; p.Monitor != nil && p.Monitor.ID == id {
			return p, nil
		}
	}
	return nil, balancer.Monitors.NotFound(id)
}

func (v *view) monitors(string) (all []object) {
	for i := range v.Pools {
		if p := &v.Pools[i]; p.Monitor != nil {
			all = append(all, v.monitor(p))
		}
	}
	return all
}

func (v *view) monitor(p *networks.Pool) object {
	m := p.Monitor
	return v.part(&m.Part, v.status.Monitor(p), absentOfMonitor, object{"pools": []object{{"id": p.ID}}, "type": m.Type,
		"delay": m.Delay, "timeout": m.Timeout, "max_retries": m.Rise, "max_retries_down": m.Fall,
		"http_method": orNil(m.Method), "url_path": orNil(m.Path), "expected_codes": orNil(m.Codes)})
}

func addMonitor(b *networks.Balancer, pool string, f fields) (id string, err error) {
	p, err := findPool(b, pool)
	if err != nil {
		return "", err
	}
	if p.Monitor != nil {
		return "", httpapi.Conflict("This pool already has a health monitor")
	}
	var in struct {
		Type string `json:"type" required:"true"`
	}
	if err := f.take(&in); err != nil {
		return "", err
	}
	p.Monitor = &networks.Monitor{Type: in.Type, Fall: 3}
	err = decodeMonitor(p.Monitor, f)
	return p.Monitor.ID, err
}

func decodeMonitor(m *networks.Monitor, f fields) error {
	in := struct {
		Delay   int     `json:"delay"`
		Timeout int     `json:"timeout"`
		Rise    int     `json:"max_retries"`
		Fall    int     `json:"max_retries_down"`
		Method  *string `json:"http_method"`
		Path    *string `json:"url_path"`
		Codes   *string `json:"expected_codes"`
	}{m.Delay, m.Timeout, m.Rise, m.Fall, &m.Method, &m.Path, &m.Codes}
	if version := string(f["http_version"]); version == "1.0" || version == "1" {
		delete(f, "http_version") // checks use that version
	}
	err := f.decode(&m.Part, absentOfMonitor, &in)
	m.Delay, m.Timeout = in.Delay, in.Timeout
	m.Rise, m.Fall = in.Rise, in.Fall
	m.Method, m.Path = orZero(in.Method), orZero(in.Path)
	m.Codes = strings.ReplaceAll(orZero(in.Codes), " ", "")
	if m.Type != networks.ProtocolTCP {
		m.Method, m.Path = cmp.Or(m.Method, http.MethodGet), cmp.Or(m.Path, "/")
		m.Codes = cmp.Or(m.Codes, "200")
	}
	return err
}

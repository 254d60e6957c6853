package httpapi

import (
	"net/http"
	"net/url"
	"time"

	"github.com/kilonova-cloud/kilonova/server/httpapi/audit"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// Relayed is a request that another region has received, and that this one has executed outside HTTP.
type Relayed struct {
	Service *Service // needs its name, prefix and errors
	Route   *Route   // needs its method, path, rule and status
	Caller  policy.Caller
	Address string // of the client, with a port
	Started time.Time
	Created string // id of the new resource
	Err     error
}

// Audit passes the request's record to write, if a request of this server's own clients would have one.
func (r Relayed) Audit(write func(*audit.Record)) {
	c := &call{h: &handler{opts: Options{Audit: write}}, w: &recorder{status: r.Route.Status}, service: r.Service,
		r: &http.Request{Method: r.Route.Method, URL: &url.URL{Path: r.Service.Prefix + r.Route.Path},
			RemoteAddr: r.Address},
		id: r.Caller.RequestID, token: r.Caller.Claims, started: r.Started,
		request: &Request{Route: r.Route, Caller: r.Caller}, head: []byte(`{"id": "` + r.Created + `"}`)}
	if r.Err != nil {
		c.w.status = statusOf(r.Err, r.Service.Errors)
	}
	if r.Caller.Refused != nil {
		c.refused.Store(r.Caller.Refused.Load())
	}
	c.audit()
}

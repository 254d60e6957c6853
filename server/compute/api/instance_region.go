package api

import (
	"cmp"
	"encoding/json"
	"net/http"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/audit"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// reducedSince is the first microversion with reduced records for the instances of a region that is down.
const reducedSince = 69

// regionHeader names, in the answer to a create, the region that the hints have chosen.
const regionHeader = "X-Kilonova-Region"

// viewOf returns the view of a request, with links that begin with root.
func viewOf(r *httpapi.Request, root string) compute.View {
	start := func(href string) string { return root + strings.TrimPrefix(href, r.RootURL()) }
	return compute.View{Version: int(r.Version), Detail: strings.HasSuffix(r.Route.Path, "/detail"),
		Self: start(r.Self()), Bookmark: start(r.Bookmark()), Reduced: r.Version >= reducedSince}
}

// Render is the compute.Renderer for the lists of other regions.
func Render(caller policy.Caller, rd state.Reader, v compute.View, all []*instances.Instance) (texts [][]byte) {
	w, size := viewerFor(caller, rd, v), 0
	for _, i := range all {
		text := w.appendListed(nil, i, v.Detail, nil)
		if texts, size = append(texts, text), size+len(text); size > maxPageBytes {
			break
		}
	}
	return texts
}

// Auditor returns the compute.LocalPeer.Audit that records an order like the request that it comes from.
func Auditor(write func(*audit.Record)) func(compute.Attempt) {
	service := newService("compute", Prefix, nil)
	route := &httpapi.Route{Method: http.MethodPost, Path: "/servers", Rule: compute.RuleCreate,
		Status: http.StatusAccepted}
	return func(a compute.Attempt) {
		httpapi.Relayed{Service: service, Route: route, Caller: a.Caller, Address: a.Address, Started: a.Started,
			Created: string(a.First), Err: a.Err}.Audit(write)
	}
}

// appendListed appends an element of a list. foreign is nil for an instance of this region.
func (w *viewer) appendListed(b []byte, i *instances.Instance, detail bool, foreign *compute.Foreign) []byte {
	switch {
	case foreign != nil && foreign.JSON != nil:
		return append(b, foreign.JSON...)
	case foreign != nil:
		return append(w.openReduced(b, i, detail), '}')
	case detail:
		return w.appendDetail(b, i, shapeDetail)
	}
	return w.appendBasic(b, i)
}

// openReduced begins Nova's record of an instance in a cell that is down (api-guide, Handling Down Cells).
func (w *viewer) openReduced(b []byte, i *instances.Instance, detail bool) []byte {
	b = body.AppendStringField(append(b, '{'), "id", string(i.ID))
	b = w.appendLinks(body.AppendStringField(b, "status", "UNKNOWN"), string(i.ID))
	if detail {
		b = body.AppendStringField(b, "tenant_id", string(i.ProjectID))
		b = body.AppendTime(b, "created", body.SecondsLayout, i.CreatedAt)
	}
	return b
}

func (w *viewer) showReduced(i *instances.Instance) json.RawMessage {
	b := w.openReduced([]byte(`{"server":`), i, true)
	b = body.AppendStringField(b, "user_id", string(i.UserID))
	b = w.appendFlavor(w.appendImage(b, i), &i.Flavor)
	b = body.AppendStringField(b, "OS-EXT-AZ:availability_zone", cmp.Or(i.Zone, "UNKNOWN"))
	b = body.AppendIntField(b, "OS-EXT-STS:power_state", 0)
	if w.version >= 71 {
		b = w.appendServerGroups(b, i)
	}
	return append(b, "}}"...)
}

// withPointers makes the routes of one instance answer for those of a region that is down. While their region is
// up, such requests are forwarded before they reach a handler.
func (s *service) withPointers(routes []httpapi.Route) []httpapi.Route {
	for n, route := range routes {
		rest, ok := strings.CutPrefix(strings.Replace(route.Path, "/os-volumes_boot", "/servers", 1), "/servers/{")
		if !ok {
			continue
		}
		show := route.Method == "GET" && rest == "id}"
		routes[n].Handler = func(r *httpapi.Request) (any, error) {
			answer, err := route.Handler(r)
			if !structs.IsKind(err, structs.KindNotFound) {
				return answer, err
			}
			i, region := s.Unreached(r.Caller, instanceID(r))
			switch {
			case i == nil:
				return nil, err
			case !show || r.Version < reducedSince:
				return nil, structs.Errorf(structs.KindUnavailable,
					"Instance %s is in region %s, which does not answer.", i.ID, region)
			}
			err = r.Authorize(route.Rule, policy.Target{ProjectID: i.ProjectID, UserID: i.UserID})
			return newViewer(r, r.Core.Stale()).showReduced(i), err
		}
	}
	return routes
}

package api

import (
	"context"
	"encoding/json"
	"runtime"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
	"github.com/kilonova-cloud/kilonova/server/paging"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// listInstances handles GET /servers and GET /servers/detail.
func (s *service) listInstances(r *httpapi.Request) (any, error) {
	detail := strings.HasSuffix(r.Route.Path, "/detail")
	p, err := r.Page()
	if err != nil {
		return nil, err
	}
	rd, err := r.Core.Read(r.Context())
	if err != nil {
		return nil, err
	}
	f, err := newInstanceFilter(r, rd, detail)
	if err != nil {
		return nil, err
	}
	order, err := newInstanceOrder(r, rd)
	if err != nil {
		return nil, err
	}
	var marker *instances.Instance
	if p.Marker != "" && p.Limit > 0 { // like Nova, ignore the marker of an empty page
		if marker, err = f.marker(r, rd, p.Marker); err != nil {
			return nil, err
		}
	}
	found := f.page(r.Context(), rd, order, marker, p.Limit)
	if detail && len(found) > shortPage {
		select {
		case encoders <- struct{}{}:
			defer func() { <-encoders }()
		case <-r.Context().Done():
		}
	}
	if err := state.Interrupted(r.Context()); err != nil {
		return nil, err
	}
	return encodeInstances(r, rd, found, p, detail), nil
}

// page returns the first limit instances after marker, which may be nil, in the given order.
func (f *instanceFilter) page(ctx context.Context, rd state.Reader, order *instanceOrder,
	marker *instances.Instance, limit int) []*instances.Instance {
	from := structs.MaxTime
	if order.natural && marker != nil {
		from = marker.CreatedAt
	}
	var found []*instances.Instance
	for _, c := range f.candidates(rd, order.natural, from) {
		q := paging.Query[*instances.Instance]{Match: f.match, Compare: order.compare, Marker: marker, Limit: limit}
		if order.natural && c.sorted {
			q.Tied = func(a, b *instances.Instance) bool { return a.CreatedAt == b.CreatedAt }
		}
		found = append(found, q.Page(state.Until(ctx, c.all))...)
	}
	return paging.Query[*instances.Instance]{Compare: order.compare, Limit: limit}.Page(slices.Values(found))
}

// maxPageBytes is the size at which a page of instances ends before its limit. Users choose the size
// of their instances' metadata, and deleted instances count towards no quota.
const maxPageBytes = 8 << 20

// encoders has a place for each processor. More long pages at a time would be done no sooner, and
// each takes memory before the limit of unread responses can count it.
var encoders = make(chan struct{}, runtime.GOMAXPROCS(0))

// shortPage is the number of instances up to which a page does not wait for encoders.
const shortPage = 10

func encodeInstances(r *httpapi.Request, rd state.Reader, found []*instances.Instance, p httpapi.Page,
	detail bool) json.RawMessage {
	w := newViewer(r, rd)
	b := append(make([]byte, 0, 4096), `{"servers":[`...)
	for n, i := range found {
		if len(b) > maxPageBytes {
			found, p.Limit = found[:n], n
			break
		}
		if n > 0 {
			b = append(b, ',')
		}
		if detail {
			b = w.appendDetail(b, i, shapeDetail)
		} else {
			b = w.appendBasic(b, i)
		}
		if n == 0 { // assume that the others are at most a tenth larger
			b = slices.Grow(b, min(len(b)*(len(found)-1)*11/10, maxPageBytes+len(b))+256)
		}
	}
	b = append(b, ']')
	if n := len(found); n > 0 {
		if next := r.NextLinks(p, n, string(found[n-1].ID)); next != nil {
			b = append(b, `,"servers_links":[{"rel":"next","href":`...)
			b = append(body.AppendString(b, next[0].Href), `}]`...)
		}
	}
	return append(b, '}')
}

// marker returns the instance after which a page begins. The order of a list would reveal the name
// and other fields of an instance that the caller may not see.
func (f *instanceFilter) marker(r *httpapi.Request, rd state.Reader, id string) (*instances.Instance, error) {
	i := instances.GetInstance(rd, structs.InstanceID(id))
	if i == nil || i.ProjectID != r.Caller.ProjectID && !f.allProjects &&
		!r.Can(policy.SeeProject, policy.Target{ProjectID: i.ProjectID}) {
		return nil, httpapi.MarkerNotFound(id)
	}
	return i, nil
}

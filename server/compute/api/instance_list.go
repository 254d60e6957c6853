package api

import (
	"encoding/json"
	"runtime"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
	"github.com/kilonova-cloud/kilonova/server/httpapi/schema"
)

// listInstances handles GET /servers and GET /servers/detail.
func (s *service) listInstances(r *httpapi.Request) (any, error) {
	p, err := r.Page()
	if err != nil {
		return nil, err
	}
	q, err := instanceQuery(r, p)
	if err != nil {
		return nil, err
	}
	page, err := s.MergedInstances(r.Context(), r.Caller, q, viewOf(r, ""))
	if err != nil {
		return nil, err
	}
	if q.Detail && len(page.Instances) > shortPage {
		select {
		case encoders <- struct{}{}:
			defer func() { <-encoders }()
		case <-r.Context().Done():
		}
	}
	if err := state.Interrupted(r.Context()); err != nil {
		return nil, err
	}
	return encodeInstances(r, page, p, q.Detail), nil
}

// filtersSince has the microversions from which users may use a filter.
var filtersSince = map[string]httpapi.Microversion{
	"ip6": 5, "tags": 26, "tags-any": 26, "not-tags": 26, "not-tags-any": 26, "changes-before": 66, "locked": 73,
	"availability_zone": 83, "config_drive": 83, "key_name": 83, "created_at": 83, "launched_at": 83, "progress": 83,
	"terminated_at": 83, "power_state": 83, "task_state": 83, "vm_state": 83, "user_id": 83, "hostname": 90,
}

// instanceQuery returns the query of a request, without what its microversion lacks.
func instanceQuery(r *httpapi.Request, p httpapi.Page) (q compute.InstanceQuery, err error) {
	values, allFilters := r.Query(), r.Can(compute.RuleAllFilters, r.Caller.Own())
	q = compute.InstanceQuery{Filters: map[string]string{}, Statuses: values["status"],
		AllowUnknownStatus: r.Version < 38, SortDirs: values["sort_dir"], Marker: structs.InstanceID(p.Marker),
		Limit: p.Limit, Detail: strings.HasSuffix(r.Route.Path, "/detail")}
	for k, v := range values {
		if allFilters || r.Version >= filtersSince[k] {
			q.Filters[k] = body.Last(v)
		}
	}
	for _, k := range values["sort_key"] {
		if k == "locked" && r.Version < 73 {
			k = "" // an unknown key, whose direction is ignored with it
		}
		q.SortKeys = append(q.SortKeys, k)
	}
	if q.ChangesSince, err = changeTime(q.Filters, "changes-since"); err != nil {
		return q, err
	}
	q.ChangesBefore, err = changeTime(q.Filters, "changes-before")
	return q, err
}

// changeTime parses the time of a filter; 0 if the filter is not set.
func changeTime(opts map[string]string, name string) (structs.Time, error) {
	v, ok := opts[name]
	if !ok {
		return 0, nil
	}
	t, err := schema.ParseTime(v)
	if err != nil {
		return 0, httpapi.BadRequest("Invalid filter field: %s.", name)
	}
	return structs.TimeOf(t), nil
}

// maxPageBytes is the size at which a page of instances ends before its limit. Users choose the size
// of their instances' metadata, and deleted instances count towards no quota.
const maxPageBytes = 8 << 20

// encoders has a place for each processor. More long pages at a time would be done no sooner, and
// each takes memory before the limit of unread responses can count it.
var encoders = make(chan struct{}, runtime.GOMAXPROCS(0))

// shortPage is the number of instances up to which a page does not wait for encoders.
const shortPage = 10

func encodeInstances(r *httpapi.Request, page *compute.Page, p httpapi.Page, detail bool) json.RawMessage {
	w, found := newViewer(r, page.State), page.Instances
	if page.Cut {
		p.Limit = len(found)
	}
	b := append(make([]byte, 0, 4096), `{"servers":[`...)
	for n, i := range found {
		if len(b) > maxPageBytes {
			found, p.Limit = found[:n], n
			break
		}
		if n > 0 {
			b = append(b, ',')
		}
		b = w.appendListed(b, i, detail, page.Foreign[i.ID])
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

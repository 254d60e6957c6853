package api

import (
	"net/url"
	"strconv"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/image"
)

// list answers GET /v2/images.
func (s *service) list(r *httpapi.Request) (any, error) {
	q := r.Query()
	limit, err := s.limit(q)
	if err != nil {
		return nil, err
	}
	wanted, err := newFilter(r.Token, q)
	if err != nil {
		return nil, err
	}
	order, err := newOrder(q)
	if err != nil {
		return nil, err
	}
	query := image.ListQuery{Match: wanted.match, Compare: order.compare, Limit: limit}
	if q.Has("member_status") {
		query.MemberStatus = images.ImageMemberStatus(q.Get("member_status"))
	}
	if q.Has("marker") {
		if query.Marker = lowerID(q.Get("marker")); query.Marker == "" {
			return nil, httpapi.BadRequest("No image found with ID ")
		}
	}
	found, err := s.images.List(r.Context(), r.Caller, query)
	if err != nil {
		return nil, err
	}
	if n := images.FitPage(found); n < len(found) {
		found, limit = found[:n], n
	}
	return page(q, found, limit), nil
}

// limit returns the page size that a query asks for.
func (s *service) limit(q url.Values) (int, error) {
	if !q.Has("limit") {
		return min(s.opts.DefaultLimit, s.opts.MaxLimit), nil
	}
	n, err := strconv.Atoi(strings.TrimSpace(q.Get("limit")))
	switch {
	case err != nil:
		return 0, httpapi.BadRequest("limit param must be an integer")
	case n < 0:
		return 0, httpapi.BadRequest("limit param must be positive")
	}
	return min(n, s.opts.MaxLimit), nil
}

// page returns the response for a page of a list. A full page links to the next one, which may be
// empty.
func page(q url.Values, images []*images.Image, limit int) any {
	views := make([]any, len(images))
	for n, i := range images {
		views[n] = view(i)
	}
	rest := url.Values{}
	for k, v := range q {
		if k != "marker" {
			rest[k] = v
		}
	}
	body := map[string]any{"images": views, "schema": "/v2/schemas/images", "first": withQuery(rest)}
	if len(images) > 0 && len(images) == limit {
		rest.Set("marker", string(images[len(images)-1].ID))
		body["next"] = withQuery(rest)
	}
	return body
}

func withQuery(q url.Values) string {
	if len(q) == 0 {
		return imagesPath
	}
	return imagesPath + "?" + q.Encode()
}

package metadefapi

import (
	"maps"
	"net/url"
	"strings"

	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/image/metadef"
)

// namespace returns the name of the namespace in the path.
func namespace(r *httpapi.Request) string { return r.Vars["namespace"] }

// listNamespaces answers with a page. A full page links to the next one, which may be empty.
func (s *service) listNamespaces(r *httpapi.Request) (any, error) {
	q := r.Query()
	page, err := toPage(q, s.opts.DefaultLimit)
	if err != nil {
		return nil, err
	}
	page.Limit = min(page.Limit, s.opts.MaxLimit)
	query := metadef.Query{Page: page, Visibility: q.Get("visibility")}
	if v := query.Visibility; v != "" && v != "public" && v != "private" {
		return nil, httpapi.BadRequest("Invalid visibility value: %s", v)
	}
	if q.Has("resource_types") {
		query.ResourceTypes = strings.Split(q.Get("resource_types"), ",")
	}
	found, err := s.metadefs.Namespaces(r.Context(), r.Caller, query)
	if err != nil {
		return nil, err
	}
	list := make([]object, len(found))
	for i, n := range found {
		list[i] = summaryView(n)
	}
	rest := url.Values{}
	maps.Copy(rest, q)
	rest.Del("marker")
	body := object{"namespaces": list, "schema": schemasPath + "namespaces",
		"first": strings.TrimSuffix(namespacesPath+"?"+rest.Encode(), "?")}
	if len(found) > 0 && len(found) == page.Limit {
		rest.Set("marker", found[len(found)-1].Name)
		body["next"] = namespacesPath + "?" + rest.Encode()
	}
	return body, nil
}

func (s *service) showNamespace(r *httpapi.Request) (any, error) {
	n, err := s.metadefs.Namespace(r.Context(), r.Caller, namespace(r), r.Query().Get("resource_type"))
	if err != nil {
		return nil, err
	}
	return namespaceView(n), nil
}

func (s *service) createNamespace(r *httpapi.Request) (any, error) {
	body, err := namespaceSchema.decode(r)
	if err != nil {
		return nil, err
	}
	n, err := s.metadefs.CreateNamespace(r.Context(), r.Caller, toNamespace(body))
	if err != nil {
		return nil, err
	}
	r.Writer.Header().Set("Location", r.BaseURL+strings.TrimPrefix(namespacePath(n.Name), "/v2"))
	return namespaceView(n), nil
}

func (s *service) updateNamespace(r *httpapi.Request) (any, error) {
	body, err := namespaceSchema.decode(r)
	if err != nil {
		return nil, err
	}
	n, err := s.metadefs.UpdateNamespace(r.Context(), r.Caller, namespace(r), toNamespace(body))
	if err != nil {
		return nil, err
	}
	return attributesView(n), nil
}

func (s *service) deleteNamespace(r *httpapi.Request) (any, error) {
	return nil, s.metadefs.DeleteNamespace(r.Context(), r.Caller, namespace(r))
}

func (s *service) listResourceTypes(r *httpapi.Request) (any, error) {
	types, err := s.metadefs.ResourceTypes(r.Context(), r.Caller)
	list := make([]object, len(types))
	for i, t := range types {
		list[i] = entryView("", &t.Entry)
	}
	return object{"resource_types": list}, err
}

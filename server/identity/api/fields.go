package api

import (
	"encoding/json"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/identity"
	"github.com/kilonova-cloud/kilonova/server/identity/api/resource"
	"github.com/kilonova-cloud/kilonova/server/internal/paging"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// fields are the fields of an object in a request body, which matches its schema.
type fields map[string]json.RawMessage

// body returns the fields of the body's object under key.
func body(r *httpapi.Request, key string) (fields, error) {
	f, err := resource.Body(r, key)
	return f, err
}

// has reports whether the body has a field with a value other than null.
func (f fields) has(key string) bool { return len(f[key]) > 0 && string(f[key]) != "null" }

// text returns a string field, or "" if it is null or absent.
func (f fields) text(key string) string {
	var s string
	_ = json.Unmarshal(f[key], &s)
	return s
}

// textOr returns a string field, or def if it is absent. null is "".
func (f fields) textOr(key, def string) string {
	if _, present := f[key]; !present {
		return def
	}
	return f.text(key)
}

// name returns a string field without the space around it.
func (f fields) name(key string) string { return strings.TrimSpace(f.text(key)) }

// flag returns a field that is a boolean or one of the words for it, or def if it is null or
// absent.
func (f fields) flag(key string, def bool) bool {
	if !f.has(key) {
		return def
	}
	var v any
	_ = json.Unmarshal(f[key], &v)
	if s, ok := v.(string); ok {
		return !slices.Contains([]string{"", "0", "n", "no", "off", "false"}, strings.ToLower(s))
	}
	return v == true
}

// tags returns a list of tags.
func (f fields) tags(key string) []string {
	var list []string
	_ = json.Unmarshal(f[key], &list)
	return identity.NormalizeTags(list)
}

// immutable returns the option immutable, or def if the body does not set it.
func (f fields) immutable(def identities.Option) identities.Option {
	var o map[string]json.RawMessage
	_ = json.Unmarshal(f["options"], &o) // it matches the schema
	if v, present := o["immutable"]; present {
		return resource.OptionOf(v)
	}
	return def
}

// makesMutable reports whether the body clears the option immutable and sets nothing else.
func (f fields) makesMutable() bool {
	return len(f) == 1 && f.immutable(identities.Yes) != identities.Yes
}

// checkUnchanged returns an error with the message if the body has another value for a field that
// cannot change.
func (f fields) checkUnchanged(key, value, message string) error {
	if _, present := f[key]; present && f.text(key) != value {
		return httpapi.BadRequest("%s", message)
	}
	return nil
}

// checkIdentity returns an error if the body has another id or domain than the object.
func (f fields) checkIdentity(id string, domain structs.DomainID) error {
	if f.has("id") && f.text("id") != id {
		return httpapi.BadRequest("Cannot change ID")
	}
	return f.checkUnchanged("domain_id", string(domain), "Cannot change Domain ID")
}

// inState binds a function that finds the object of a request to the request.
func inState[T any](r *httpapi.Request, find func(*httpapi.Request,
	state.Reader) (T, error)) func(state.Reader) (T, error) {
	return func(st state.Reader) (T, error) { return find(r, st) }
}

// find returns the newest state and the object of a request.
func find[T any](r *httpapi.Request, lookUp func(*httpapi.Request, state.Reader) (T, error)) (state.Reader, T, error) {
	st, err := resource.Read(r)
	if err != nil {
		var zero T
		return st, zero, err
	}
	v, err := lookUp(r, st)
	return st, v, err
}

// domainTarget returns the target of the rule of a list. A token for a domain sees only what is in
// that domain.
func domainTarget(r *httpapi.Request, attribute string) policy.Target {
	if r.Token.DomainID == "" {
		return policy.Target{}
	}
	return identity.NewTarget(attribute, string(r.Token.DomainID))
}

// outside reports whether the caller's token is for another domain than d and so does not see its
// objects.
func outside(r *httpapi.Request, d structs.DomainID) bool {
	return r.Token.DomainID != "" && r.Token.DomainID != d
}

// maxPage is the largest page, Keystone's max_db_limit.
const maxPage = 1000

// page returns the items after the query's marker, sorted by id. With a limit it has a link to the
// next page, unless fewer items are left.
func page(r *httpapi.Request, key string, items []resource.View) (any, error) {
	id := func(v resource.View) string { s, _ := v["id"].(string); return s }
	q := r.Query()
	wanted := paging.Query[resource.View]{Limit: paging.NoLimit,
		Compare: func(a, b resource.View) int { return strings.Compare(id(a), id(b)) }}
	if marker := q.Get("marker"); marker != "" {
		i := slices.IndexFunc(items, func(v resource.View) bool { return id(v) == marker })
		if i < 0 {
			return nil, httpapi.NotFound("Marker %s could not be found.", marker)
		}
		wanted.Marker = items[i]
	}
	if limit, err := strconv.Atoi(q.Get("limit")); err == nil && limit > 0 {
		wanted.Limit = min(limit, maxPage)
	}
	items = wanted.Page(slices.Values(items))
	if len(items) != wanted.Limit {
		return resource.Collection(r, key, items), nil
	}
	list := resource.Collection(r, key, items).(map[string]any)
	next := url.Values(maps.Clone(q))
	next.Set("marker", id(items[len(items)-1]))
	next.Set("limit", strconv.Itoa(wanted.Limit))
	list["links"].(map[string]any)["next"] = r.RootURL() + r.URL.EscapedPath() + "?" + next.Encode()
	list["truncated"] = true
	return list, nil
}

package identity

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/regions"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// CatalogEntry is a service as a token's catalog shows it.
type CatalogEntry struct {
	ID        string            `json:"id"`
	Type      string            `json:"type"`
	Name      string            `json:"name"`
	Endpoints []CatalogEndpoint `json:"endpoints"`
}

// CatalogEndpoint is an endpoint as a token's catalog shows it.
type CatalogEndpoint struct {
	ID        string  `json:"id"`
	Interface string  `json:"interface"`
	Region    *string `json:"region"`
	RegionID  *string `json:"region_id"`
	URL       string  `json:"url"`
}

// Interfaces are the kinds of endpoints that every service has.
var Interfaces = []string{"public", "internal", "admin"}

// stableID derives an id from its parts, so that every server returns the same one.
func stableID(parts ...string) string {
	sum := sha256.Sum256([]byte(strings.Join(parts, "\x00")))
	return hex.EncodeToString(sum[:16])
}

// ServiceID returns the id of a service in this binary.
func ServiceID(e Endpoint) string { return identities.OwnServiceID(e.Type, e.Name) }

// EndpointID returns the id of an endpoint of a service in this binary. It is the same on every
// server.
func EndpointID(e Endpoint, iface, region string) string {
	return stableID("endpoint", e.Type, e.Name, iface, region)
}

// CatalogServices returns all services, those in this binary first. A record in the state overrides
// a service in this binary.
func CatalogServices(st state.Reader, builtin []Endpoint) []*identities.CatalogService {
	var out []*identities.CatalogService
	builtinIDs := map[string]bool{}
	for _, e := range builtin {
		id := ServiceID(e)
		builtinIDs[id] = true
		s := identities.GetCatalogService(st, id)
		if s == nil {
			s = &identities.CatalogService{ID: id, Type: e.Type, Name: e.Name, Enabled: true}
		}
		out = append(out, s)
	}
	for s := range identities.CatalogServices(st) {
		if !builtinIDs[s.ID] {
			out = append(out, s)
		}
	}
	return out
}

// Endpoints returns all endpoints, those of services in this binary first, with their URLs below
// root. In a federation each region has them, below its own URL. A record in the state overrides an endpoint of
// this binary.
func Endpoints(st state.Reader, builtin []Endpoint, root string) []*identities.Endpoint {
	all := slices.Collect(regions.All(st))
	if all == nil {
		all = []*regions.Region{{Name: regions.Own(st), URL: root}}
	}
	var out []*identities.Endpoint
	builtinIDs := map[string]bool{}
	for _, region := range all {
		for _, e := range builtin {
			url := cmp.Or(region.Paths[e.Type], e.Path)
			if strings.HasPrefix(url, "/") {
				url = region.URL + url
			}
			for _, iface := range Interfaces {
				p := builtinEndpoint(st, e, iface, region.Name, url)
				out, builtinIDs[p.ID] = append(out, p), true
			}
		}
	}
	for p := range identities.Endpoints(st) {
		if !builtinIDs[p.ID] && p.URL != "" { // an override without a URL remains of a removed region
			out = append(out, p)
		}
	}
	return out
}

func builtinEndpoint(st state.Reader, e Endpoint, iface, region, url string) *identities.Endpoint {
	p := identities.Endpoint{ID: EndpointID(e, iface, region), ServiceID: ServiceID(e), Interface: iface,
		RegionID: region, Enabled: true}
	if stored := identities.GetEndpoint(st, p.ID); stored != nil {
		p = *stored
	}
	p.URL = cmp.Or(p.URL, url)
	return &p
}

// Catalog returns the service catalog of a token: the enabled services with those enabled endpoints
// that the token's project may see. root begins the URLs of the services in this binary.
func Catalog(st state.Reader, builtin []Endpoint, root string, t *policy.Token) []CatalogEntry {
	visible := EndpointsOfProject(st, t.ProjectID)
	endpoints := map[string][]CatalogEndpoint{}
	for _, p := range Endpoints(st, builtin, root) {
		url, ok := expandURL(p.URL, t)
		if !p.Enabled || !ok || !visible(p) {
			continue
		}
		e := CatalogEndpoint{ID: p.ID, Interface: p.Interface, URL: url}
		if p.RegionID != "" {
			e.Region, e.RegionID = &p.RegionID, &p.RegionID
		}
		endpoints[p.ServiceID] = append(endpoints[p.ServiceID], e)
	}
	out := []CatalogEntry{}
	for _, s := range CatalogServices(st, builtin) {
		if s.Enabled && len(endpoints[s.ID]) > 0 {
			out = append(out, CatalogEntry{s.ID, s.Type, s.Name, endpoints[s.ID]})
		}
	}
	return out
}

// expandURL replaces $(project_id)s and its like in an endpoint's URL. It returns false if the
// token has no such value: Keystone then leaves the endpoint out of the catalog.
func expandURL(url string, t *policy.Token) (string, bool) {
	for _, v := range [][2]string{{"project_id", string(t.ProjectID)}, {"tenant_id", string(t.ProjectID)},
		{"user_id", string(t.UserID)}} {
		for _, form := range []string{"$(" + v[0] + ")s", "%(" + v[0] + ")s"} {
			if strings.Contains(url, form) && v[1] == "" {
				return "", false
			}
			url = strings.ReplaceAll(url, form, v[1])
		}
	}
	return url, true
}

// EndpointsOfProject returns a function that reports whether a project sees an endpoint. A project
// sees all of them unless it is associated with some (OS-EP-FILTER).
func EndpointsOfProject(st state.Reader, project structs.ProjectID) func(*identities.Endpoint) bool {
	filters := slices.Collect(identities.EndpointFiltersOf(st, project))
	if project == "" || len(filters) == 0 {
		return func(*identities.Endpoint) bool { return true }
	}
	return func(p *identities.Endpoint) bool {
		return slices.ContainsFunc(filters, func(f *identities.EndpointFilter) bool {
			if f.EndpointID != "" {
				return f.EndpointID == p.ID
			}
			g := identities.GetEndpointGroup(st, f.GroupID)
			return g != nil && InGroup(g, p)
		})
	}
}

// InGroup reports whether an endpoint matches the filters of an endpoint group.
func InGroup(g *identities.EndpointGroup, p *identities.Endpoint) bool {
	same := func(want, is string) bool { return cmp.Or(want, is) == is }
	return same(g.ServiceID, p.ServiceID) && same(g.RegionID, p.RegionID) && same(g.Interface, p.Interface) &&
		same(g.EndpointID, p.ID) && (g.Enabled == nil || *g.Enabled == p.Enabled)
}

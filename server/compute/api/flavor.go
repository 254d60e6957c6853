package api

import (
	"cmp"
	"net/http"
	"regexp"
	"strconv"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/compute/api/request"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
	"github.com/kilonova-cloud/kilonova/server/internal/oslo"
	"github.com/kilonova-cloud/kilonova/server/internal/paging"
	"github.com/kilonova-cloud/kilonova/server/internal/pattern"
)

func (s *service) flavorRoutes() []httpapi.Route {
	anyone := httpapi.Authenticated("os_compute_api:flavors") // Nova only requires a token
	return []httpapi.Route{
		{Method: http.MethodGet, Path: "/flavors", Rule: anyone, Query: flavorListQuery, Handler: s.listFlavors},
		{Method: http.MethodGet, Path: "/flavors/detail", Rule: anyone, Query: flavorListQuery, Handler: s.listFlavors},
		{Method: http.MethodGet, Path: "/flavors/{id}", Rule: anyone, Query: request.NoQuery, Handler: s.showFlavor},
		{Method: http.MethodPost, Path: "/flavors", Rule: compute.RuleCreateFlavor, Body: flavorCreateSchema,
			Handler: s.createFlavor},
		{Method: http.MethodPut, Path: "/flavors/{id}", Min: 55, Rule: compute.RuleUpdateFlavor,
			Body:    flavorUpdateSchema,
			Handler: s.updateFlavor},
		{Method: http.MethodDelete, Path: "/flavors/{id}", Rule: compute.RuleDeleteFlavor, Status: http.StatusAccepted,
			Handler: s.deleteFlavor},
	}
}

// flavorID returns the id of the flavor in the path.
func flavorID(r *httpapi.Request) structs.FlavorID {
	return structs.FlavorID(cmp.Or(r.Vars["flavor_id"], r.Vars["id"]))
}

// flavor returns the flavor in the path if the caller may see it.
func (s *service) flavor(r *httpapi.Request) (*instances.Flavor, error) {
	return s.Flavor(r.Context(), r.Caller, flavorID(r))
}

// flavorView returns a flavor as the microversion shows it: with description from 2.55 on and
// extra_specs from 2.61 on, and with rxtx_factor and disabled before 2.102. Before 2.75, swap is ""
// for a flavor without swap.
func flavorView(r *httpapi.Request, f *instances.Flavor) map[string]any {
	id := string(f.ID)
	v := map[string]any{"id": id, "name": f.Name, "ram": f.MemoryMiB, "disk": f.RootGiB, "vcpus": f.VCPUs,
		"OS-FLV-EXT-DATA:ephemeral":  f.EphemeralGiB,
		"os-flavor-access:is_public": f.Public, "links": r.Links("flavors", id), "swap": f.SwapMiB}
	if f.SwapMiB == 0 && r.Version < 75 {
		v["swap"] = ""
	}
	if r.Version < 102 {
		v["OS-FLV-DISABLED:disabled"] = false
		v["rxtx_factor"] = f.RxTxFactor
	}
	if r.Version >= 55 {
		v["description"] = f.Description
	}
	if r.Version >= 61 && r.Can(ruleListExtraSpecs, r.Caller.Own()) {
		v["extra_specs"] = extraSpecs(f)
	}
	return v
}

func flavorBasic(r *httpapi.Request, f *instances.Flavor) map[string]any {
	id := string(f.ID)
	v := map[string]any{"id": id, "name": f.Name, "links": r.Links("flavors", id)}
	if r.Version >= 55 {
		v["description"] = f.Description
	}
	return v
}

func (s *service) showFlavor(r *httpapi.Request) (any, error) {
	f, err := s.flavor(r)
	if err != nil {
		return nil, err
	}
	return map[string]any{"flavor": flavorView(r, f)}, nil
}

func (s *service) listFlavors(r *httpapi.Request) (any, error) {
	p, err := r.Page()
	if err != nil {
		return nil, err
	}
	rd, err := r.Core.Read(r.Context())
	if err != nil {
		return nil, err
	}
	matches, err := flavorFilter(r)
	if err != nil {
		return nil, err
	}
	order := flavorOrder(r)
	var marker *instances.Flavor
	if p.Marker != "" {
		if marker = instances.GetFlavor(rd, structs.FlavorID(p.Marker)); marker == nil || !compute.SeesFlavor(r.Caller,
			marker) {
			return nil, httpapi.MarkerNotFound(p.Marker)
		}
	}
	found := paging.Query[*instances.Flavor]{Match: matches, Compare: order, Marker: marker, Limit: p.Limit}.
		Page(state.Until(r.Context(), instances.Flavors(rd)))
	if err := state.Interrupted(r.Context()); err != nil {
		return nil, err
	}
	view := flavorBasic
	if strings.HasSuffix(r.Route.Path, "/detail") {
		view = flavorView
	}
	list := make([]map[string]any, len(found))
	for i, f := range found {
		list[i] = view(r, f)
	}
	answer := map[string]any{"flavors": list}
	if n := len(found); n > 0 {
		if next := r.NextLinks(p, n, string(found[n-1].ID)); next != nil {
			answer["flavors_links"] = next
		}
	}
	return answer, nil
}

// flavorFilter returns a test for the filters in the query: is_public, minRam, minDisk and, from
// 2.102 on, name. Only administrators may set is_public. By default the list has the public flavors
// and those that the project has access to.
func flavorFilter(r *httpapi.Request) (func(*instances.Flavor) bool, error) {
	q := r.Query()
	public, everything := true, false
	if v := body.Last(q["is_public"]); len(q["is_public"]) > 0 && r.Caller.IsAdmin() {
		var ok bool
		if everything = strings.EqualFold(v, "none"); !everything {
			if public, ok = oslo.ParseBool(v); !ok {
				return nil, httpapi.BadRequest("Invalid is_public filter [%s]", v)
			}
		}
	}
	var minRAM, minDisk int64
	for _, m := range []struct {
		name string
		to   *int64
	}{{"minRam", &minRAM}, {"minDisk", &minDisk}} {
		if v := q[m.name]; len(v) > 0 {
			n, err := strconv.ParseInt(strings.TrimSpace(body.Last(v)), 10, 64)
			if err != nil {
				return nil, httpapi.BadRequest("Invalid %s filter [%s]", m.name, body.Last(v))
			}
			*m.to = n
		}
	}
	var name *regexp.Regexp
	if v := body.Last(q["name"]); v != "" {
		var err error
		if name, err = pattern.Compile(v); err != nil {
			return nil, httpapi.BadRequest("Invalid name filter: %v.", err)
		}
	}
	return func(f *instances.Flavor) bool {
		return (everything || f.Public == public || public && f.Grants(r.Token.ProjectID)) && f.MemoryMiB >= minRAM &&
			f.RootGiB >= minDisk && (name == nil || name.MatchString(f.Name))
	}, nil
}

var flavorSorts = map[string]func(a, b *instances.Flavor) int{
	"created_at": func(a, b *instances.Flavor) int { return cmp.Compare(a.CreatedAt, b.CreatedAt) },
	"description": func(a, b *instances.Flavor) int {
		return cmp.Compare(valueOrEmpty(a.Description), valueOrEmpty(b.Description))
	},
	"ephemeral_gb": func(a, b *instances.Flavor) int { return cmp.Compare(a.EphemeralGiB, b.EphemeralGiB) },
	"flavorid":     func(a, b *instances.Flavor) int { return cmp.Compare(a.ID, b.ID) },
	"id":           func(a, b *instances.Flavor) int { return cmp.Compare(a.CreateIndex, b.CreateIndex) },
	"is_public":    func(a, b *instances.Flavor) int { return compute.CompareBools(a.Public, b.Public) },
	"memory_mb":    func(a, b *instances.Flavor) int { return cmp.Compare(a.MemoryMiB, b.MemoryMiB) },
	"name":         func(a, b *instances.Flavor) int { return cmp.Compare(a.Name, b.Name) },
	"root_gb":      func(a, b *instances.Flavor) int { return cmp.Compare(a.RootGiB, b.RootGiB) },
	"rxtx_factor":  func(a, b *instances.Flavor) int { return cmp.Compare(a.RxTxFactor, b.RxTxFactor) },
	"swap":         func(a, b *instances.Flavor) int { return cmp.Compare(a.SwapMiB, b.SwapMiB) },
	"updated_at":   func(a, b *instances.Flavor) int { return cmp.Compare(a.UpdatedAt, b.UpdatedAt) },
	"vcpus":        func(a, b *instances.Flavor) int { return cmp.Compare(a.VCPUs, b.VCPUs) },
	"disabled":     func(a, b *instances.Flavor) int { return 0 }, // no flavor is disabled
	"vcpu_weight":  func(a, b *instances.Flavor) int { return 0 }, // never set
}

// valueOrEmpty returns the string that s points to, or "" for nil.
func valueOrEmpty(s *string) string {
	if s == nil {
		return ""
	}
	return *s
}

// flavorOrder returns the requested order. It sorts by flavorid by default, and where the sort key
// is equal.
func flavorOrder(r *httpapi.Request) func(a, b *instances.Flavor) int {
	q := r.Query()
	sort := flavorSorts[cmp.Or(body.Last(q["sort_key"]), "flavorid")]
	desc := body.Last(q["sort_dir"]) == "desc"
	return func(a, b *instances.Flavor) int {
		c := cmp.Or(sort(a, b), cmp.Compare(a.ID, b.ID))
		if desc {
			return -c
		}
		return c
	}
}

type flavorCreateBody struct {
	Flavor struct {
		Name        string         `json:"name"`
		ID          body.FlexText  `json:"id"`
		RAM         body.FlexInt   `json:"ram"`
		VCPUs       body.FlexInt   `json:"vcpus"`
		Disk        body.FlexInt   `json:"disk"`
		Ephemeral   body.FlexInt   `json:"OS-FLV-EXT-DATA:ephemeral"`
		Swap        body.FlexInt   `json:"swap"`
		RxTx        *body.FlexText `json:"rxtx_factor"`
		Public      *body.FlexBool `json:"os-flavor-access:is_public"`
		Description *string        `json:"description"`
	} `json:"flavor"`
}

func (s *service) createFlavor(r *httpapi.Request) (any, error) {
	body, err := body.Decode[flavorCreateBody](r)
	if err != nil {
		return nil, err
	}
	in := &body.Flavor
	f := instances.Flavor{ID: structs.FlavorID(in.ID), Name: in.Name, VCPUs: int(in.VCPUs), MemoryMiB: int64(in.RAM),
		RootGiB: int64(in.Disk), EphemeralGiB: int64(in.Ephemeral), SwapMiB: int64(in.Swap), RxTxFactor: 1,
		Public: in.Public == nil || bool(*in.Public), Description: in.Description}
	if in.RxTx != nil {
		v, err := strconv.ParseFloat(string(*in.RxTx), 64)
		if err != nil || v <= 0 {
			return nil, httpapi.BadRequest("Invalid input for field/attribute rxtx_factor. Value: %s. It must be "+
				"greater than 0", *in.RxTx)
		}
		f.RxTxFactor = v
	}
	created, err := s.CreateFlavor(r.Context(), r.Caller, f)
	if err != nil {
		return nil, err
	}
	return map[string]any{"flavor": flavorView(r, created)}, nil
}

func (s *service) updateFlavor(r *httpapi.Request) (any, error) {
	body, err := body.Decode[struct {
		Flavor struct {
			Description *string `json:"description"`
		} `json:"flavor"`
	}](r)
	if err != nil {
		return nil, err
	}
	if err := s.DescribeFlavor(r.Context(), r.Caller, flavorID(r), body.Flavor.Description); err != nil {
		return nil, err
	}
	return s.showFlavor(r)
}

func (s *service) deleteFlavor(r *httpapi.Request) (any, error) {
	return nil, s.DeleteFlavor(r.Context(), r.Caller, flavorID(r))
}

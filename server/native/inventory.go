package native

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/regions"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/redirect"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/schema"
	"github.com/kilonova-cloud/kilonova/server/inventory"
)

// regionTimeout limits the wait for the inventory of another region.
const regionTimeout = 30 * time.Second

var usesQuery = schema.Must(`{"type": "object", "additionalProperties": false, "required": ["kind", "id"],
	"properties": {"kind": {"type": "string"}, "id": {"type": "string", "minLength": 1, "maxLength": 255}}}`)

func (s *service) inventoryRoutes() []httpapi.Route {
	local := flagsQuery("local")
	return []httpapi.Route{
		{Method: http.MethodGet, Path: "/uses", Rule: httpapi.ReaderOrAdmin("kilonova:uses:list"), Query: usesQuery,
			Handler: listUses,
			Doc:     doc("listUses", "List what depends on a resource", api.Inventory{})},
		{Method: http.MethodGet, Path: "/users/{id}/resources", Rule: httpapi.Admin("kilonova:users:resources"),
			Query: local, Handler: s.userResources,
			Doc: doc("listUserResources", "List what belongs to a user", api.Inventory{})},
		{Method: http.MethodGet, Path: "/projects/{id}/resources", Rule: httpapi.Admin("kilonova:projects:resources"),
			Query: local, Handler: s.projectResources,
			Doc: doc("listProjectResources", "List what a project has", api.Inventory{})},
		{Method: http.MethodDelete, Path: "/projects/{id}/resources", Rule: httpapi.Admin("kilonova:projects:purge"),
			Query: local, Handler: s.purgeProject,
			Doc: doc("purgeProject", "Remove what a disabled project has, and list what is left", api.Inventory{})},
	}
}

func listUses(r *httpapi.Request) (any, error) {
	st, err := r.Core.Read(r.Context())
	if err != nil {
		return nil, err
	}
	project := r.Caller.ProjectID
	if r.Caller.Can(ruleAllProjects, r.Caller.Own()) {
		project = ""
	} else if project == "" {
		return nil, httpapi.Forbidden("The token is for no project.")
	}
	groups, err := inventory.Uses(st, project, r.Caller.UserID, r.Query().Get("kind"), r.Query().Get("id"))
	return api.Inventory{Groups: groups}, err
}

func (s *service) userResources(r *httpapi.Request) (any, error) {
	st, err := r.Core.Read(r.Context())
	if err != nil {
		return nil, err
	}
	own := inventory.OfUser(st, structs.UserID(r.Vars["id"]))
	return s.withOtherRegions(r, own, (*api.Client).UserResources), nil
}

func (s *service) projectResources(r *httpapi.Request) (any, error) {
	st, err := r.Core.Read(r.Context())
	if err != nil {
		return nil, err
	}
	own := inventory.OfProject(st, structs.ProjectID(r.Vars["id"]))
	return s.withOtherRegions(r, own, (*api.Client).ProjectResources), nil
}

func (s *service) purgeProject(r *httpapi.Request) (any, error) {
	project := structs.ProjectID(r.Vars["id"])
	if project == r.Caller.ProjectID { // the state cannot tell that a project of an external Keystone is enabled
		return nil, httpapi.Statusf(http.StatusConflict, "The token is for this project (want one for another).")
	}
	left, err := inventory.Purge(r.Context(), r.Core, r.Caller, project)
	if err != nil {
		return nil, err
	}
	return s.withOtherRegions(r, left, (*api.Client).PurgeProject), nil
}

// withOtherRegions repeats a request in all other regions, with the caller's token, and adds their answers to own.
func (s *service) withOtherRegions(r *httpapi.Request, own []api.ResourceGroup,
	ask func(*api.Client, context.Context, string, api.InventoryOptions) (api.Inventory, error)) api.Inventory {
	all := api.Inventory{Groups: own, External: slices.Clone(s.opts.External)}
	if flag(r, "local") {
		return all
	}
	ctx, cancel := context.WithTimeout(r.Context(), regionTimeout)
	defer cancel()
	st := r.Core.Stale()
	others := slices.DeleteFunc(regions.Names(st), func(name string) bool { return name == regions.Own(st) })
	answers := make([]api.Inventory, len(others))
	errs := make([]error, len(others))
	var wg sync.WaitGroup
	for i, name := range others {
		client, _ := api.New(api.Config{Address: "http://" + name, // the transport ignores it
			HTTP:  &http.Client{Transport: s.opts.Transport(name), CheckRedirect: redirect.Check},
			Token: func(context.Context, bool) (string, error) { return r.Caller.Token.Reveal(), nil }})
		wg.Go(func() { answers[i], errs[i] = ask(client, ctx, r.Vars["id"], api.InventoryOptions{Local: true}) })
	}
	wg.Wait()
	for i, name := range others {
		all.Groups = append(all.Groups, answers[i].Groups...)
		all.External = append(all.External, answers[i].External...)
		if errs[i] != nil {
			all.Failures = append(all.Failures, api.RegionFailure{Region: name, Reason: regionFailure(errs[i])})
		}
	}
	slices.Sort(all.External)
	all.External = slices.Compact(all.External)
	return all
}

func regionFailure(err error) string {
	refusal, ok := errors.AsType[*api.Error](err)
	if !ok {
		return "it does not answer"
	}
	return refusal.Message
}

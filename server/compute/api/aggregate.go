package api

import (
	"net/http"
	"strconv"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/compute/api/request"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
)

func (s *service) aggregateRoutes() []httpapi.Route {
	const list, one = "/os-aggregates", "/os-aggregates/{id}"
	return []httpapi.Route{
		{Method: http.MethodGet, Path: list, Rule: httpapi.Admin("os_compute_api:os-aggregates:index"),
			Query: request.NoQuery, Handler: s.listAggregates},
		{Method: http.MethodPost, Path: list, Rule: compute.RuleCreateAggregate, Body: aggregateCreateSchema,
			Handler: s.createAggregate},
		{Method: http.MethodGet, Path: one, Rule: compute.RuleShowAggregate, Query: request.NoQuery,
			Handler: s.showAggregate},
		{Method: http.MethodPut, Path: one, Rule: compute.RuleUpdateAggregate, Body: aggregateUpdateSchema,
			Handler: s.updateAggregate},
		{Method: http.MethodDelete, Path: one, Rule: compute.RuleDeleteAggregate, Handler: s.deleteAggregate},
		{Method: http.MethodPost, Path: one + "/action", Action: "add_host", Rule: compute.RuleAddAggregateHost,
			Body: addHostSchema, Handler: s.addAggregateHost},
		{Method: http.MethodPost, Path: one + "/action", Action: "remove_host", Rule: compute.RuleRemoveAggregateHost,
			Body: removeHostSchema, Handler: s.removeAggregateHost},
		{Method: http.MethodPost, Path: one + "/action", Action: "set_metadata", Rule: compute.RuleSetAggregateMetadata,
			Body: aggregateMetadataSchema, Handler: s.setAggregateMetadata},
		{Method: http.MethodPost, Path: one + "/images", Min: 81, Rule: compute.RuleCacheImages,
			Body: aggregateImagesSchema, Status: http.StatusAccepted,
			Handler: s.cacheImages},
	}
}

// aggregateView returns an aggregate as the microversion shows it, with the names of its hosts.
// uuid was added in 2.41.
func aggregateView(r *httpapi.Request, rd state.Reader, a *instances.Aggregate) map[string]any {
	v := map[string]any{"id": a.ID, "name": a.Name, "availability_zone": nil, "created_at": body.Micros(a.CreatedAt),
		"updated_at": body.Micros(a.UpdatedAt),
		"deleted":    false, "deleted_at": nil}
	if z := a.Zone(); z != "" {
		v["availability_zone"] = z
	}
	hosts := []string{}
	for _, id := range a.Hosts {
		if h := instances.GetHost(rd, id); h != nil {
			hosts = append(hosts, h.Name)
		}
	}
	metadata := a.Metadata
	if metadata == nil {
		metadata = map[string]string{}
	}
	v["hosts"], v["metadata"] = hosts, metadata
	if r.Version >= 41 {
		v["uuid"] = a.UUID
	}
	return v
}

// aggregateID parses the number of the aggregate in the path.
func aggregateID(r *httpapi.Request) (structs.AggregateID, error) {
	n, err := strconv.ParseInt(r.Vars["id"], 10, 64)
	if err != nil {
		return 0, httpapi.BadRequest("Invalid input received: id must be an integer")
	}
	return structs.AggregateID(n), nil
}

func (s *service) listAggregates(r *httpapi.Request) (any, error) {
	rd, err := r.Core.Read(r.Context())
	if err != nil {
		return nil, err
	}
	list := []map[string]any{}
	for a := range instances.Aggregates(rd) {
		list = append(list, aggregateView(r, rd, a))
	}
	return map[string]any{"aggregates": list}, nil
}

func (s *service) showAggregate(r *httpapi.Request) (any, error) {
	id, err := aggregateID(r)
	if err != nil {
		return nil, err
	}
	rd, a, err := s.Aggregate(r.Context(), r.Caller, r.Route.Rule, id)
	if err != nil {
		return nil, err
	}
	return map[string]any{"aggregate": aggregateView(r, rd, a)}, nil
}

type aggregateBody struct {
	Aggregate struct {
		Name *string               `json:"name"`
		Zone body.Optional[string] `json:"availability_zone"`
	} `json:"aggregate"`
}

// createAggregate leaves hosts and metadata out of the response, like Nova.
func (s *service) createAggregate(r *httpapi.Request) (any, error) {
	body, err := body.Decode[aggregateBody](r)
	if err != nil {
		return nil, err
	}
	a, err := s.CreateAggregate(r.Context(), r.Caller, *body.Aggregate.Name, changed(body.Aggregate.Zone).Value)
	if err != nil {
		return nil, err
	}
	v := aggregateView(r, nil, a)
	delete(v, "hosts")
	delete(v, "metadata")
	return map[string]any{"aggregate": v}, nil
}

// changeAggregate changes the aggregate in the path and answers with the result.
func (s *service) changeAggregate(r *httpapi.Request,
	change func(structs.AggregateID) (*instances.Aggregate, error)) (any, error) {
	id, err := aggregateID(r)
	if err != nil {
		return nil, err
	}
	a, err := change(id)
	if err != nil {
		return nil, err
	}
	rd, err := r.Core.Read(r.Context()) // for the names of the hosts
	if err != nil {
		return nil, err
	}
	return map[string]any{"aggregate": aggregateView(r, rd, a)}, nil
}

func (s *service) updateAggregate(r *httpapi.Request) (any, error) {
	body, err := body.Decode[aggregateBody](r)
	if err != nil {
		return nil, err
	}
	zone := compute.Change[*string]{Set: body.Aggregate.Zone.Set, Value: body.Aggregate.Zone.Value}
	return s.changeAggregate(r, func(id structs.AggregateID) (*instances.Aggregate, error) {
		return s.UpdateAggregate(r.Context(), r.Caller, id, body.Aggregate.Name, zone)
	})
}

func (s *service) setAggregateMetadata(r *httpapi.Request) (any, error) {
	body, err := body.Decode[struct {
		Set struct {
			Metadata map[string]*string `json:"metadata"`
		} `json:"set_metadata"`
	}](r)
	if err != nil {
		return nil, err
	}
	return s.changeAggregate(r, func(id structs.AggregateID) (*instances.Aggregate, error) {
		return s.SetAggregateMetadata(r.Context(), r.Caller, id, body.Set.Metadata)
	})
}

func (s *service) deleteAggregate(r *httpapi.Request) (any, error) {
	id, err := aggregateID(r)
	if err != nil {
		return nil, err
	}
	return nil, s.DeleteAggregate(r.Context(), r.Caller, id)
}

type hostName struct {
	Host string `json:"host"`
}

func (s *service) addAggregateHost(r *httpapi.Request) (any, error) {
	body, err := body.Decode[struct {
		Add hostName `json:"add_host"`
	}](r)
	if err != nil {
		return nil, err
	}
	return s.changeAggregate(r, func(id structs.AggregateID) (*instances.Aggregate, error) {
		return s.AddAggregateHost(r.Context(), r.Caller, id, body.Add.Host)
	})
}

// removeAggregateHost has one message for a missing aggregate and a missing host, like Nova.
func (s *service) removeAggregateHost(r *httpapi.Request) (any, error) {
	body, err := body.Decode[struct {
		Remove hostName `json:"remove_host"`
	}](r)
	if err != nil {
		return nil, err
	}
	v, err := s.changeAggregate(r, func(id structs.AggregateID) (*instances.Aggregate, error) {
		return s.RemoveAggregateHost(r.Context(), r.Caller, id, body.Remove.Host)
	})
	if structs.IsKind(err, structs.KindNotFound) {
		return nil, httpapi.NotFound("Cannot remove host %s in aggregate %s", body.Remove.Host, r.Vars["id"])
	}
	return v, err
}

func (s *service) cacheImages(r *httpapi.Request) (any, error) {
	body, err := body.Decode[struct {
		Cache []struct {
			ID structs.ImageID `json:"id"`
		} `json:"cache"`
	}](r)
	if err != nil {
		return nil, err
	}
	id, err := aggregateID(r)
	if err != nil {
		return nil, err
	}
	images := make([]structs.ImageID, len(body.Cache))
	for i, image := range body.Cache {
		images[i] = image.ID
	}
	return nil, s.CacheImages(r.Context(), r.Caller, id, images)
}

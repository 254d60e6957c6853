package api

import (
	"cmp"
	"net/http"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
)

func (s *service) keypairRoutes() []httpapi.Route {
	return []httpapi.Route{
		{Method: http.MethodGet, Path: "/os-keypairs", Rule: compute.RuleListKeypairs, Query: keypairListQuery,
			Handler: s.listKeypairs},
		{Method: http.MethodPost, Path: "/os-keypairs", Rule: compute.RuleCreateKeypair, Body: keypairCreateSchema,
			Handler: s.createKeypair},
		{Method: http.MethodGet, Path: "/os-keypairs/{id}", Rule: compute.RuleShowKeypair, Query: keypairQuery,
			Handler: s.showKeypair},
		{Method: http.MethodDelete, Path: "/os-keypairs/{id}", Rule: compute.RuleDeleteKeypair, Query: keypairQuery,
			Handler: s.deleteKeypair},
	}
}

// keypairUser returns the owner of the keypairs in a request: the caller, or from 2.10 on the user
// in the query.
func keypairUser(r *httpapi.Request) structs.UserID {
	return cmp.Or(structs.UserID(r.Query().Get("user_id")), r.Caller.UserID)
}

// keypairView returns the fields that all views of a keypair have. type was added in 2.2.
func keypairView(r *httpapi.Request, k *instances.Keypair) map[string]any {
	v := map[string]any{"name": k.Name, "public_key": k.PublicKey, "fingerprint": k.Fingerprint}
	if r.Version >= 2 {
		v["type"] = k.Type
	}
	return v
}

// listKeypairs returns pages of keypairs, ordered by name, from 2.35 on. Before, it returns all
// keypairs in the order of their creation.
func (s *service) listKeypairs(r *httpapi.Request) (any, error) {
	found, err := s.Keypairs(r.Context(), r.Caller, keypairUser(r))
	if err != nil {
		return nil, err
	}
	p, err := r.Page()
	if err != nil {
		return nil, err
	}
	if r.Version < 35 {
		slices.SortFunc(found, func(a, b *instances.Keypair) int { return int(a.ID - b.ID) })
	} else {
		name := func(k *instances.Keypair) string { return k.Name }
		if p.Marker != "" && !slices.ContainsFunc(found, func(k *instances.Keypair) bool {
			return k.Name == p.Marker
		}) {
			return nil, httpapi.BadRequest("Marker %s could not be found.", p.Marker)
		}
		if found, err = httpapi.Paginate(slices.Values(found), p, name); err != nil {
			return nil, err
		}
	}
	list := make([]map[string]any, len(found))
	for i, k := range found {
		list[i] = map[string]any{"keypair": keypairView(r, k)}
	}
	answer := map[string]any{"keypairs": list}
	if n := len(found); n > 0 && r.Version >= 35 {
		if next := r.NextLinks(p, n, found[n-1].Name); next != nil {
			answer["keypairs_links"] = next
		}
	}
	return answer, nil
}

func (s *service) showKeypair(r *httpapi.Request) (any, error) {
	k, err := s.Keypair(r.Context(), r.Caller, keypairUser(r), r.Vars["id"])
	if err != nil {
		return nil, err
	}
	v := keypairView(r, k)
	v["user_id"], v["id"], v["created_at"] = k.UserID, k.ID, body.Micros(k.CreatedAt)
	v["deleted"], v["deleted_at"], v["updated_at"] = false, nil, nil
	return map[string]any{"keypair": v}, nil
}

type keypairCreateBody struct {
	Keypair struct {
		Name      string         `json:"name"`
		UserID    structs.UserID `json:"user_id"`
		Type      string         `json:"type"`
		PublicKey *string        `json:"public_key"` // required from 2.92 on
	} `json:"keypair"`
}

func (s *service) createKeypair(r *httpapi.Request) (any, error) {
	body, err := body.Decode[keypairCreateBody](r)
	if err != nil {
		return nil, err
	}
	k, private, err := s.CreateKeypair(r.Context(), r.Caller, compute.KeypairSpec(body.Keypair))
	if err != nil {
		return nil, err
	}
	v := keypairView(r, k)
	v["user_id"] = k.UserID
	if private != "" {
		v["private_key"] = private
	}
	status := http.StatusOK
	if r.Version >= 2 {
		status = http.StatusCreated
	}
	return httpapi.Reply{Status: status, Body: map[string]any{"keypair": v}}, nil
}

func (s *service) deleteKeypair(r *httpapi.Request) (any, error) {
	if err := s.DeleteKeypair(r.Context(), r.Caller, keypairUser(r), r.Vars["id"]); err != nil {
		return nil, err
	}
	if r.Version >= 2 {
		return httpapi.Reply{Status: http.StatusNoContent}, nil
	}
	return httpapi.Reply{Status: http.StatusAccepted}, nil
}

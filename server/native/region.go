package native

import (
	"cmp"
	"encoding/pem"
	"errors"
	"net/http"
	"time"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/regions"
	"github.com/kilonova-cloud/kilonova/nomadlike/federation"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
	"github.com/kilonova-cloud/kilonova/server/httpapi/schema"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// RegionServices serve /v1/regions and /v1/federation. secret is that of BootstrapService.
func RegionServices(f *federation.Federation, secret string) []*httpapi.Service {
	h, admin, put := regionRoutes{f, secret}, httpapi.Admin, http.MethodPut
	object := func(required, properties string) *schema.Schema {
		return schema.Must(`{"type": "object", "additionalProperties": false, "required": [` + required +
			`], "properties": {` + properties + `}}`)
	}
	const url = `"url": {"type": "string"}`
	all := newService("/v1/regions", []httpapi.Route{
		{Method: http.MethodGet, Rule: httpapi.Authenticated("kilonova:regions:list"), Handler: h.list,
			Doc: doc("listRegions", "Ask all regions for their status", listOf[api.Region]("regions"))},
		{Method: put, Path: "/{name}", Rule: admin("kilonova:regions:update"), Handler: h.update,
			Body: object(`"url"`, url),
			Doc:  doc("setRegionURL", "Set the URL at which users reach a region", api.Region{})},
		{Method: http.MethodDelete, Path: "/{name}", Rule: admin("kilonova:regions:remove"), Query: forceQuery,
			Status: http.StatusNoContent, Handler: h.remove,
			Doc: doc("removeRegion", "Take a region out of the federation", nil)}})
	whole := newService("/v1/federation", []httpapi.Route{
		{Method: http.MethodGet, Path: "/members", Rule: admin("kilonova:federation:members"),
			Doc:     doc("listRegionMembers", "List the servers of all regions", listOf[api.Member]("members")),
			Handler: func(*httpapi.Request) (any, error) { return viewMembers(f.Members()), nil }},
		{Method: put, Path: "/tokens", Rule: admin("kilonova:federation:create_token"), Handler: h.createToken,
			Body: object(`"region"`, url+`, "region": {"type": "string"},
				"ttl_seconds": {"type": "integer", "minimum": 1, "maximum": 31536000}`),
			Doc: doc("createRegionToken", "Create the token with which a region joins", api.RegionToken{})},
		{Method: put, Path: "/join", Rule: httpapi.Anyone, Handler: h.join, Audited: true,
			Body: object(`"secret", "token"`, url+`, "secret": {"type": "string"}, "token": {"type": "string"}`),
			Doc:  doc("joinRegions", "Make this cluster a region of a federation", api.Region{})},
		{Method: put, Path: "/follow", Rule: admin("kilonova:federation:follow"), Handler: h.follow,
			Body: object("", ""),
			Doc:  doc("followAuthority", "Let a held region take older identities", api.Region{})},
		{Method: put, Path: "/promote", Rule: admin("kilonova:federation:promote"), Handler: h.promote,
			Body: object("", ""),
			Doc:  doc("promoteRegion", "Make this region the authoritative one", api.Promotion{})}})
	all.Scopes, whole.Scopes = policy.SystemScope, policy.SystemScope
	return []*httpapi.Service{all, whole}
}

type regionRoutes struct {
	*federation.Federation
	secret string
}

func (h regionRoutes) view(r *httpapi.Request, s federation.Status) api.Region {
	v := api.Region{Name: s.Name, URL: s.URL, Local: s.Name == h.Own(), Authoritative: s.Authoritative, Status: "up",
		LagMS: s.Lag.Milliseconds(), Held: s.Hold != ""}
	for _, ca := range s.CAs {
		v.CACertificates += string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: ca}))
	}
	if s.Err != nil {
		v.Status = "down"
	}
	if r.Token != nil && r.Caller.IsAdmin() {
		v.Reason = s.Hold
		for _, server := range s.Servers {
			v.Servers = append(v.Servers, server.RPC)
		}
		if down := new(federation.DownError); errors.As(s.Err, &down) {
			v.Reason = down.Cause.Error()
		}
	}
	return v
}

func (h regionRoutes) list(r *httpapi.Request) (any, error) {
	all := h.Survey(r.Context())
	if all == nil {
		all = []federation.Status{{Region: &regions.Region{Name: h.Own(), URL: r.RootURL()}, Authoritative: true}}
	}
	var out []api.Region
	for _, s := range all {
		out = append(out, h.view(r, s))
	}
	return map[string]any{"regions": out}, nil
}

// show returns a region without asking it.
func (h regionRoutes) show(r *httpapi.Request, name string) (any, error) {
	st, err := r.Core.Read(r.Context())
	if err != nil {
		return nil, err
	}
	region, err := regions.Find(st, name)
	if err != nil {
		return nil, err
	}
	return h.view(r, federation.Status{Region: region,
		Authoritative: regions.Authority(st) == name}), nil
}

func (h regionRoutes) createToken(r *httpapi.Request) (any, error) {
	var in api.RegionTokenRequest
	if err := body.Unmarshal(r.Body, &in); err != nil {
		return nil, structs.Errorf(structs.KindInvalid, "Malformed request body")
	}
	text, expires, err := h.CreateToken(r.Context(), in.Region, in.URL,
		cmp.Or(time.Duration(in.TTLSeconds)*time.Second, time.Hour))
	return api.RegionToken{Region: in.Region, Token: text, ExpiresAt: stamp(expires)}, err
}

func (h regionRoutes) join(r *httpapi.Request) (any, error) {
	var in api.RegionJoinRequest
	if err := body.Unmarshal(r.Body, &in); err != nil {
		return nil, structs.Errorf(structs.KindInvalid, "Malformed request body")
	}
	if err := checkBootstrapSecret(in.Secret, h.secret); err != nil {
		return nil, err
	}
	if err := h.Join(r.Context(), in.Token, in.URL); err != nil {
		return nil, err
	}
	return h.show(r, h.Own())
}

func (h regionRoutes) promote(r *httpapi.Request) (any, error) {
	handedOver, err := h.Promote(r.Context())
	return api.Promotion{Region: h.Own(), HandedOver: handedOver}, err
}

func (h regionRoutes) remove(r *httpapi.Request) (any, error) {
	if flag(r, "force") {
		return nil, h.ForceRemove(r.Context(), r.Vars["name"])
	}
	return nil, h.Remove(r.Context(), r.Vars["name"])
}

func (h regionRoutes) update(r *httpapi.Request) (any, error) {
	var in api.RegionTokenRequest
	if err := body.Unmarshal(r.Body, &in); err != nil {
		return nil, structs.Errorf(structs.KindInvalid, "Malformed request body")
	}
	if err := h.SetURL(r.Context(), r.Vars["name"], in.URL); err != nil {
		return nil, err
	}
	return h.show(r, r.Vars["name"])
}

func (h regionRoutes) follow(r *httpapi.Request) (any, error) {
	if err := h.Follow(r.Context()); err != nil {
		return nil, err
	}
	return h.show(r, h.Own())
}

package native

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"net/http"
	"net/netip"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/authority"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
	"github.com/kilonova-cloud/kilonova/server/httpapi/schema"
	"github.com/kilonova-cloud/kilonova/server/vpn"
)

var vpnSchema = schema.Must(`{"title": "VPNRequest",
	"type": "object", "additionalProperties": false, "properties": {
	"network_id": {"type": "string"}, "clients": {"type": "string"}, "key_name": {"type": "string"},
	"port": {"type": "integer", "minimum": 1, "maximum": 65535}}}`)

// vpnRoutes work on the token's project.
func (s *service) vpnRoutes() []httpapi.Route {
	of := func(r *httpapi.Request) vpn.Service { return vpn.New(r.Core, s.opts.Compute) }
	return []httpapi.Route{
		{Method: http.MethodGet, Path: "/vpn", Rule: vpn.RuleShow, Query: noQuery,
			Doc:     doc("getVPN", "Show the project's VPN", api.VPN{}),
			Handler: func(r *httpapi.Request) (any, error) { return viewVPN(of(r).Show(r.Context(), r.Caller)) }},
		{Method: http.MethodPost, Path: "/vpn", Rule: vpn.RuleCreate, Query: noQuery, Body: vpnSchema,
			Status:  http.StatusCreated,
			Doc:     doc("createVPN", "Start the project's VPN", api.VPN{}),
			Handler: func(r *httpapi.Request) (any, error) { return createVPN(r, of(r)) }},
		{Method: http.MethodPost, Path: "/vpn/profiles", Rule: authority.RuleIssue, Query: noQuery,
			Body: schemaOf[api.VPNProfileRequest]("name"), Status: http.StatusCreated,
			Doc:     doc("createVPNProfile", "Make the profile of a client, with a new key", api.VPNProfile{}),
			Handler: func(r *httpapi.Request) (any, error) { return createVPNProfile(r, of(r)) }},
		{Method: http.MethodDelete, Path: "/vpn", Rule: vpn.RuleDelete, Query: noQuery, Status: http.StatusNoContent,
			Doc:     doc("deleteVPN", "Delete the VPN with its instance and floating IP", nil),
			Handler: func(r *httpapi.Request) (any, error) { return nil, of(r).Delete(r.Context(), r.Caller) }},
	}
}

func createVPN(r *httpapi.Request, s vpn.Service) (_ any, err error) {
	var in api.VPNRequest
	if err := body.Unmarshal(r.Body, &in); err != nil {
		return nil, httpapi.BadRequest("invalid request: %v", err)
	}
	spec := vpn.Spec{NetworkID: structs.NetworkID(in.NetworkID), Port: uint16(in.Port), KeyName: in.KeyName}
	if spec.Clients, err = netip.ParsePrefix(in.Clients); err != nil && in.Clients != "" {
		return nil, httpapi.BadRequest("invalid clients %q (want a prefix such as 100.96.0.0/24)", in.Clients)
	}
	return viewVPN(s.Create(r.Context(), r.Caller, spec))
}

// createVPNProfile makes the key on the server, because browsers offer no cryptography on plain HTTP.
func createVPNProfile(r *httpapi.Request, s vpn.Service) (any, error) {
	in, err := body.Decode[api.VPNProfileRequest](r)
	if err != nil {
		return nil, err
	}
	v, err := viewVPN(s.Show(r.Context(), r.Caller))
	if err != nil {
		return nil, err
	}
	if v.State == "invalid" {
		return nil, httpapi.Conflict("the VPN is invalid: %s (want it deleted and created again)", v.Reason)
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, err
	}
	request := authority.Request{Name: in.Name, PublicKey: key.Public()}
	issued, root, err := authority.Issue(r.Context(), r.Core, r.Caller, request)
	if err != nil {
		return nil, err
	}
	keyPEM := pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})
	return api.VPNProfile{ID: issued.ID, Text: v.Profile(root, authority.PEM(issued.DER), string(keyPEM))}, nil
}

func viewVPN(s vpn.Status, err error) (api.VPN, error) {
	if err != nil {
		return api.VPN{}, err
	}
	v := api.VPN{State: s.State, Port: int(s.Endpoint.Port()), ServerName: vpn.Name, InstanceID: string(s.InstanceID),
		NetworkID: string(s.NetworkID), Clients: s.Route.Destination.String(), CreatedAt: s.CreatedAt.Time(),
		Reason: s.Reason}
	if s.Endpoint.IsValid() {
		v.Address = s.Endpoint.Addr().String()
	}
	return v, nil
}

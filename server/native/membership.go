package native

import (
	"cmp"
	"context"
	"net/http"
	"time"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/admission"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
	"github.com/kilonova-cloud/kilonova/server/httpapi/schema"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// Membership has the cluster's CA and gossip keys, which are not in the replicated state.
type Membership interface {
	// CreateToken returns the record and the text of a new join token.
	CreateToken(ctx context.Context, server bool, host structs.HostID,
		ttl time.Duration) (*admission.Token, string, error)
	// GossipKeyIDs returns the fingerprints of this server's keys, first of the one that encrypts.
	GossipKeyIDs() []string
	// RotateGossipKey replaces the key and returns the agents that it did not reach.
	RotateGossipKey(ctx context.Context) (missed []string, err error)
}

// MembershipService serves join tokens and the gossip keyring at /v1/membership.
func MembershipService(m Membership) *httpapi.Service {
	h, admin := membership{m}, httpapi.Admin
	s := newService("/v1/membership", []httpapi.Route{
		{Method: http.MethodGet, Path: "/tokens", Rule: admin("kilonova:join_tokens:list"), Handler: listJoinTokens,
			Doc: doc("listJoinTokens", "List the join tokens that can be used", listOf[api.JoinToken]("tokens"))},
		{Method: http.MethodPut, Path: "/tokens", Rule: admin("kilonova:join_tokens:create"), Body: joinTokenSchema,
			Handler: h.createToken,
			Doc:     doc("createJoinToken", "Create a join token", api.JoinToken{})},
		{Method: http.MethodDelete, Path: "/tokens/{id}", Rule: admin("kilonova:join_tokens:revoke"),
			Status: http.StatusNoContent, Handler: revokeJoinToken,
			Doc: doc("revokeJoinToken", "Revoke a join token", nil)},
		{Method: http.MethodGet, Path: "/keyring", Rule: admin("kilonova:keyring:list"), Handler: h.listKeys,
			Doc: doc("listGossipKeys", "List the fingerprints of the gossip keys", listOf[string]("keys"))},
		{Method: http.MethodPut, Path: "/keyring/rotate", Rule: admin("kilonova:keyring:rotate"),
			Body: schema.Must(`{"type": "object", "additionalProperties": false}`), Handler: h.rotate,
			Doc: doc("rotateGossipKey", "Replace the gossip key", listOf[string]("missed"))},
	})
	s.Scopes = policy.SystemScope
	return s
}

type membership struct{ Membership }

var joinTokenSchema = schema.Must(`{"title": "JoinTokenRequest",
	"type": "object", "additionalProperties": false, "properties": {
	"role": {"type": "string", "enum": ["client", "server"]},
	"host_id": {"type": "string", "minLength": 1, "maxLength": 64},
	"ttl_seconds": {"type": "integer", "minimum": 1, "maximum": 31536000}}}`)

func viewJoinToken(t *admission.Token, text string) api.JoinToken {
	v := api.JoinToken{ID: t.ID, Role: "client", HostID: string(t.HostID), CreatedAt: stamp(t.CreatedAt),
		ExpiresAt: stamp(t.ExpiresAt), Token: text}
	if t.Server {
		v.Role = "server"
	}
	return v
}

func (m membership) createToken(r *httpapi.Request) (any, error) {
	var in api.JoinTokenRequest
	if err := body.Unmarshal(r.Body, &in); err != nil {
		return nil, structs.Errorf(structs.KindInvalid, "Malformed request body")
	}
	st, err := r.Core.Read(r.Context())
	if err != nil {
		return nil, err
	}
	host := structs.HostID(in.HostID)
	if host != "" && instances.GetHost(st, host) == nil {
		return nil, structs.Errorf(structs.KindNotFound, "no host has the id %q", in.HostID)
	}
	ttl := cmp.Or(time.Duration(in.TTLSeconds)*time.Second, time.Hour)
	t, text, err := m.CreateToken(r.Context(), in.Role == "server", host, ttl)
	if err != nil {
		return nil, err
	}
	return viewJoinToken(t, text), nil
}

func listJoinTokens(r *httpapi.Request) (any, error) {
	st, err := r.Core.Read(r.Context())
	if err != nil {
		return nil, err
	}
	out, awaited := []api.JoinToken{}, admission.AwaitedTokens(st)
	for t := range admission.Tokens(st) {
		if t.ExpiresAt > structs.TimeOf(time.Now()) && t.UsedBy == "" || awaited[t.ID] {
			out = append(out, viewJoinToken(t, ""))
		}
	}
	return map[string]any{"tokens": out}, nil
}

func revokeJoinToken(r *httpapi.Request) (any, error) {
	_, err := admission.TokenRevoke.Propose(r.Context(), r.Core, &admission.TokenRevokeRequest{ID: r.Vars["id"]})
	return nil, err
}

func (m membership) listKeys(*httpapi.Request) (any, error) {
	return map[string]any{"keys": list(m.GossipKeyIDs())}, nil
}

func (m membership) rotate(r *httpapi.Request) (any, error) {
	missed, err := m.RotateGossipKey(r.Context())
	if err != nil {
		return nil, err
	}
	return map[string]any{"missed": append([]string{}, missed...)}, nil
}

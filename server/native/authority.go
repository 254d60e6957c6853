package native

import (
	"cmp"
	"net/http"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/authorities"
	"github.com/kilonova-cloud/kilonova/server/authority"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
	"github.com/kilonova-cloud/kilonova/server/httpapi/schema"
)

var issueSchema = schema.Must(`{"title": "IssueRequest",
	"type": "object", "additionalProperties": false, "required": ["csr"], "properties": {
	"csr": {"type": "string"}, "name": {"type": "string"}, "usage": {"type": "string"}, "days": {"type": "integer"},
	"user": {"type": "string"}}}`)

// authorityRoutes work on the token's project.
func (s *service) authorityRoutes() []httpapi.Route {
	const all, one = "/ca/certificates", "/ca/certificates/{id}"
	return []httpapi.Route{
		{Method: http.MethodGet, Path: "/ca", Rule: authority.RuleShow, Query: noQuery, Handler: showAuthority,
			Doc: doc("getAuthority", "Show the project's CA and its CRL", api.Authority{})},
		{Method: http.MethodDelete, Path: "/ca", Rule: authority.RuleDelete, Query: noQuery,
			Status: http.StatusNoContent,
			Doc:    doc("deleteAuthority", "Delete the project's CA", nil),
			Handler: func(r *httpapi.Request) (any, error) {
				return nil, authority.Delete(r.Context(), r.Core, r.Caller)
			}},
		{Method: http.MethodGet, Path: all, Rule: authority.RuleShow, Query: noQuery, Handler: listIssued,
			Doc: doc("listIssuedCertificates", "List the CA's certificates",
				listOf[api.IssuedCertificate]("certificates"))},
		{Method: http.MethodGet, Path: one, Rule: authority.RuleShow, Query: noQuery, Handler: showIssued,
			Doc: doc("getIssuedCertificate", "Show a certificate of the CA", api.IssuedCertificate{})},
		{Method: http.MethodPost, Path: all, Rule: authority.RuleIssue, Query: noQuery, Body: issueSchema,
			Status: http.StatusCreated, Handler: s.issue,
			Doc: doc("issueCertificate", "Sign a request with the project's CA", api.IssuedCertificate{})},
		{Method: http.MethodPut, Path: one + "/revoke", Rule: authority.RuleRevoke, Query: noQuery,
			Status: http.StatusNoContent,
			Doc:    doc("revokeCertificate", "Add a certificate to the CRL", nil),
			Handler: func(r *httpapi.Request) (any, error) {
				return nil, authority.Revoke(r.Context(), r.Core, r.Caller, r.Vars["id"])
			}},
	}
}

func showAuthority(r *httpapi.Request) (any, error) {
	a, err := authority.Show(r.Context(), r.Core, r.Caller)
	if err != nil {
		return nil, err
	}
	return api.Authority{PEM: a.PEM, CRL: a.CRL}, nil
}

func listIssued(r *httpapi.Request) (any, error) {
	issued, err := authority.Certificates(r.Context(), r.Core, r.Caller)
	all := []*api.IssuedCertificate{}
	for _, c := range issued {
		all = append(all, viewIssued(c))
	}
	return map[string]any{"certificates": all}, err
}

func showIssued(r *httpapi.Request) (any, error) {
	c, err := authority.Certificate(r.Context(), r.Core, r.Caller, r.Vars["id"])
	if err != nil {
		return nil, err
	}
	return viewIssued(c), nil
}

func (s *service) issue(r *httpapi.Request) (any, error) {
	var in api.IssueRequest
	if err := body.Unmarshal(r.Body, &in); err != nil {
		return nil, httpapi.BadRequest("invalid request: %v", err)
	}
	req, err := authority.FromCSR(in.CSR)
	if err != nil {
		return nil, err
	}
	req.Name, req.Usage, req.Days = cmp.Or(in.Name, req.Name), authorities.Usage(in.Usage), in.Days
	req.User = in.User
	req.Keystone, _ = s.opts.Auth.(authority.Keystone)
	c, _, err := authority.Issue(r.Context(), r.Core, r.Caller, req)
	if err != nil {
		return nil, err
	}
	return viewIssued(c), nil
}

func viewIssued(c *authorities.Certificate) *api.IssuedCertificate {
	v := &api.IssuedCertificate{ID: c.ID, Name: c.Name, Usage: string(c.Usage), UserID: string(c.UserID),
		PEM: authority.PEM(c.DER), CreatedAt: c.CreatedAt.Time(), NotAfter: c.NotAfter.Time()}
	if c.RevokedAt != 0 {
		v.RevokedAt = new(c.RevokedAt.Time())
	}
	return v
}

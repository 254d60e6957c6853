package native

import (
	"crypto/sha256"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"net/http"
	"strings"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
	"github.com/kilonova-cloud/kilonova/server/httpapi/schema"
	"github.com/kilonova-cloud/kilonova/server/image/signature"
)

var certificateSchema = schema.Must(`{"title": "CertificateRequest",
	"type": "object", "additionalProperties": false, "required": ["pem"],
	"properties": {"id": {"type": "string"}, "name": {"type": "string", "maxLength": 255}, "pem": {"type": "string"}}}`)

var errNoProject = httpapi.Forbidden("certificates belong to projects (want a token for one)")

// certificateRoutes work on the token's project.
func certificateRoutes() []httpapi.Route {
	show := httpapi.ReaderOrAdmin("kilonova:certificates:show")
	return []httpapi.Route{
		{Method: http.MethodGet, Path: "/certificates", Rule: show, Query: noQuery, Handler: listCertificates,
			Doc: doc("listCertificates", "List the certificates for images", listOf[api.Certificate]("certificates"))},
		{Method: http.MethodGet, Path: "/certificates/{id}", Rule: show, Query: noQuery, Handler: showCertificate,
			Doc: doc("getCertificate", "Show a certificate that verifies images", api.Certificate{})},
		{Method: http.MethodPost, Path: "/certificates", Rule: httpapi.MemberOrAdmin("kilonova:certificates:create"),
			Query: noQuery, Body: certificateSchema, Status: http.StatusCreated, Handler: createCertificate,
			Doc: doc("createCertificate", "Store a certificate that verifies images", api.Certificate{})},
		{Method: http.MethodDelete, Path: "/certificates/{id}",
			Rule:  httpapi.MemberOrAdmin("kilonova:certificates:delete"),
			Query: noQuery, Status: http.StatusNoContent, Handler: deleteCertificate,
			Doc: doc("deleteCertificate", "Delete a certificate that verifies images", nil)},
	}
}

func listCertificates(r *httpapi.Request) (any, error) {
	rd, err := r.Core.Read(r.Context())
	if err != nil {
		return nil, err
	}
	all := []*api.Certificate{}
	for c := range images.Certificates(rd, r.Token.ProjectID) {
		all = append(all, viewCertificate(c))
	}
	return map[string]any{"certificates": all}, nil
}

func showCertificate(r *httpapi.Request) (any, error) {
	rd, err := r.Core.Read(r.Context())
	if err != nil {
		return nil, err
	}
	if c := images.GetCertificate(rd, r.Token.ProjectID, strings.ToLower(r.Vars["id"])); c != nil {
		return viewCertificate(c), nil
	}
	return nil, images.NoCertificate(r.Vars["id"])
}

func createCertificate(r *httpapi.Request) (any, error) {
	if r.Token.ProjectID == "" {
		return nil, errNoProject
	}
	var in api.CertificateRequest
	if err := body.Unmarshal(r.Body, &in); err != nil {
		return nil, httpapi.BadRequest("invalid request: %v", err)
	}
	c, err := signature.Store(r.Context(), r.Core, r.Token.ProjectID, in.ID, in.Name, in.PEM)
	if err != nil {
		return nil, err
	}
	return viewCertificate(c), nil
}

func deleteCertificate(r *httpapi.Request) (any, error) {
	if r.Token.ProjectID == "" {
		return nil, errNoProject
	}
	_, err := images.CertificateDelete.Propose(r.Context(), r.Core,
		&images.CertificateDeleteRequest{ProjectID: r.Token.ProjectID, ID: strings.ToLower(r.Vars["id"])})
	return nil, err
}

func viewCertificate(c *images.Certificate) *api.Certificate {
	v := &api.Certificate{ID: c.ID, Name: c.Name, Fingerprint: fmt.Sprintf("%x", sha256.Sum256(c.DER)),
		PEM: string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.DER})), CreatedAt: c.CreatedAt.Time()}
	if x, err := x509.ParseCertificate(c.DER); err == nil { // as it was when it was stored
		v.Subject, v.Issuer, v.NotBefore, v.NotAfter = x.Subject.String(), x.Issuer.String(), x.NotBefore, x.NotAfter
	}
	return v
}

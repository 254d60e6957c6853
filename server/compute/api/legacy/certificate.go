package legacy

import (
	"crypto/rand"
	"crypto/rsa"
	"net/http"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/authority"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
)

func init() {
	revivals = append(revivals, func(*service) []httpapi.Route {
		return []httpapi.Route{
			{Method: http.MethodPost, Path: "/os-certificates", Rule: authority.RuleIssue, Handler: createCertificate},
			{Method: http.MethodGet, Path: "/os-certificates/{id}", Rule: authority.RuleShow, Query: anyQuery,
				Handler: showRoot},
		}
	})
}

func viewCertificate(data string, key any) any {
	return map[string]any{"certificate": map[string]any{"data": data, "private_key": key}}
}

// createCertificate returns a client's certificate for the caller, with its key.
func createCertificate(r *httpapi.Request) (any, error) {
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		return nil, err
	}
	c, _, err := authority.Issue(r.Context(), r.Core, r.Caller,
		authority.Request{Name: string(r.Caller.UserID), PublicKey: key.Public()})
	if err != nil {
		return nil, err
	}
	return viewCertificate(authority.PEM(c.DER), authority.KeyPEM(key)), nil
}

func showRoot(r *httpapi.Request) (any, error) {
	if r.Vars["id"] != "root" {
		return nil, structs.Errorf(structs.KindNotSupported, "Only root certificate can be retrieved.")
	}
	a, err := authority.Show(r.Context(), r.Core, r.Caller)
	if err != nil {
		return nil, err
	}
	return viewCertificate(a.PEM, nil), nil
}

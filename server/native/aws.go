package native

import (
	"net/http"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/server/aws/ec2/bundle"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
)

func awsRoutes() []httpapi.Route {
	return []httpapi.Route{{Method: http.MethodPost, Path: "/aws/certificate", Query: noQuery,
		Rule: httpapi.MemberOrAdmin("kilonova:aws:certificate"),
		Doc:  doc("getBundleCertificate", "Get the certificate for bundles of images", api.BundleCertificate{}),
		Handler: func(r *httpapi.Request) (any, error) {
			pem, err := bundle.Certificate(r.Context(), r.Core)
			return api.BundleCertificate{PEM: pem}, err
		}}}
}

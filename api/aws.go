package api

import (
	"context"
	"net/http"
)

// BundleCertificate is the answer to POST /v1/aws/certificate: the certificate that bundles of images are
// encrypted for. The first request makes it.
type BundleCertificate struct {
	PEM string `json:"pem"`
}

// BundleCertificate returns the certificate for bundles of images.
func (c *Client) BundleCertificate(ctx context.Context) (b BundleCertificate, err error) {
	err = c.Call(ctx, http.MethodPost, "/v1/aws/certificate", nil, &b)
	return b, err
}

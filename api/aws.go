package api

// BundleCertificate is the answer to POST /v1/aws/certificate: the certificate that bundles of images are
// encrypted for. The first request makes it.
type BundleCertificate struct {
	PEM string `json:"pem"`
}

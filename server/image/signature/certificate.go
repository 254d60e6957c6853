package signature

import (
	"bytes"
	"cmp"
	"context"
	"crypto/x509"
	"encoding/pem"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/internal/uuids"
	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// maxCertificate limits the bytes of a certificate. One with an RSA key of 8192 bits has about 2,500.
const maxCertificate = 16 << 10

// Store gives a project a certificate in PEM form. An empty id is a new one, and an empty name is the
// certificate's common name.
func Store(ctx context.Context, core nomadlike.Core, project structs.ProjectID,
	id, name, text string) (*images.Certificate, error) {
	parsed, err := uuids.Parse(cmp.Or(id, nomadlike.NewUUID()))
	if err != nil {
		return nil, invalid("invalid id %q (want a UUID)", id)
	}
	c, err := parsePEM(text)
	if err != nil {
		return nil, err
	}
	return images.CertificateCreate.Propose(ctx, core, &images.CertificateCreateRequest{Certificate: images.Certificate{
		ProjectID: project, ID: parsed.String(), Name: cmp.Or(name, c.Subject.CommonName), DER: c.Raw,
		CreatedAt: structs.TimeOf(time.Now())}})
}

// parsePEM returns the one certificate in a text.
func parsePEM(text string) (*x509.Certificate, error) {
	block, rest := pem.Decode([]byte(strings.TrimPrefix(text, "\uFEFF")))
	switch {
	case strings.Contains(text, "PRIVATE KEY-----"):
		return nil, invalid("the text has a private key (want the certificate alone)")
	case block == nil:
		return nil, invalid("the text has no certificate (want one that begins with -----BEGIN CERTIFICATE-----)")
	case block.Type != "CERTIFICATE":
		return nil, invalid("the text has a %s (want a CERTIFICATE)", block.Type)
	case bytes.Contains(rest, []byte("-----BEGIN")):
		return nil, invalid("the text has several certificates (want one; store each of a chain by itself)")
	case len(block.Bytes) > maxCertificate:
		return nil, invalid("the certificate has %d bytes (want at most %d)", len(block.Bytes), maxCertificate)
	}
	c, err := x509.ParseCertificate(block.Bytes)
	if err != nil {
		return nil, invalid("the certificate cannot be read: %v", err)
	}
	return c, nil
}

func invalid(format string, args ...any) error {
	return structs.Errorf(structs.KindInvalid, format, args...)
}

// Package signaturetest makes certificates and signs images, for tests.
package signaturetest

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// Signer is a key with its certificate.
type Signer struct {
	Key         crypto.Signer
	Certificate *x509.Certificate
}

// Options describe a Signer. The zero value is one with a key on P-384 that is its own issuer and is valid
// for an hour.
type Options struct {
	Key      crypto.Signer
	Issuer   *Signer
	NotAfter time.Time
}

// New returns a signer with a common name. It can also issue certificates.
func New(t testing.TB, name string, o Options) *Signer {
	t.Helper()
	var err error
	if o.Key == nil {
		o.Key, err = ecdsa.GenerateKey(elliptic.P384(), rand.Reader)
		require.NoError(t, err)
	}
	if o.NotAfter.IsZero() {
		o.NotAfter = time.Now().Add(time.Hour)
	}
	s := &Signer{o.Key, &x509.Certificate{Subject: pkix.Name{CommonName: name}, NotAfter: o.NotAfter,
		NotBefore: time.Now().Add(-24 * time.Hour), IsCA: true, BasicConstraintsValid: true}}
	if o.Issuer == nil {
		o.Issuer = s
	}
	der, err := x509.CreateCertificate(rand.Reader, s.Certificate, o.Issuer.Certificate, s.Key.Public(), o.Issuer.Key)
	require.NoError(t, err)
	s.Certificate, err = x509.ParseCertificate(der)
	require.NoError(t, err)
	return s
}

// PEM returns the certificate as it is in files.
func (s *Signer) PEM() string {
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s.Certificate.Raw}))
}

// CSR returns a signing request for the key, in PEM form.
func (s *Signer) CSR(t testing.TB) string {
	der, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{}, s.Key)
	require.NoError(t, err)
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: der}))
}

// Sign returns the properties of an image with the data. id is that under which the certificate is stored.
func (s *Signer) Sign(t testing.TB, id string, hash crypto.Hash, data string) map[string]string {
	t.Helper()
	h := hash.New()
	h.Write([]byte(data))
	var options crypto.SignerOpts = &rsa.PSSOptions{Hash: hash}
	keyType := "RSA-PSS"
	if key, ok := s.Key.(*ecdsa.PrivateKey); ok {
		options, keyType = hash, fmt.Sprintf("ECC_SECP%sR1", strings.TrimPrefix(key.Params().Name, "P-"))
	}
	signature, err := s.Key.Sign(rand.Reader, h.Sum(nil), options)
	require.NoError(t, err)
	return map[string]string{"img_signature": base64.StdEncoding.EncodeToString(signature),
		"img_signature_hash_method": hash.String(), "img_signature_key_type": keyType,
		"img_signature_certificate_uuid": id}
}

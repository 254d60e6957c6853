package ca

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"time"
)

// NewKey returns a new private key in PEM.
func NewKey() ([]byte, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, fmt.Errorf("generate a key: %w", err)
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	return pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), err
}

// NewCSR returns a certificate signing request for a key of NewKey. It only proves the possession of
// the key: the authority chooses all names.
func NewCSR(keyPEM []byte) ([]byte, error) {
	block, _ := pem.Decode(keyPEM)
	if block == nil {
		return nil, errors.New("no private key found (want PEM)")
	}
	key, err := x509.ParsePKCS8PrivateKey(block.Bytes)
	if err != nil {
		return nil, err
	}
	return x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{}, key)
}

// ParseCSR verifies the result of NewCSR.
func ParseCSR(der []byte) (*x509.CertificateRequest, error) {
	csr, err := x509.ParseCertificateRequest(der)
	if err != nil {
		return nil, err
	}
	if csr.PublicKeyAlgorithm != x509.ECDSA { // a huge RSA key would take long to check
		return nil, fmt.Errorf("invalid key type %s (want ECDSA)", csr.PublicKeyAlgorithm)
	}
	return csr, csr.CheckSignature()
}

// Certificate returns the authority's own certificate.
func (a *Authority) Certificate() *x509.Certificate { return a.certificate }

// Sign returns a certificate for the key of csr, followed by the authority's own, in PEM. It has
// only the names in r, and expires with the authority at the latest.
func (a *Authority) Sign(csr *x509.CertificateRequest, r Request) ([]byte, error) {
	template, err := r.template()
	if err != nil {
		return nil, err
	}
	if template.NotAfter.After(a.certificate.NotAfter) {
		template.NotAfter = a.certificate.NotAfter
	}
	der, err := x509.CreateCertificate(rand.Reader, template, a.certificate, csr.PublicKey, a.key)
	if err != nil {
		return nil, fmt.Errorf("sign the certificate: %w", err)
	}
	return append(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}),
		pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: a.certificate.Raw})...), nil
}

// ReadCertificate returns the first certificate in a PEM file.
func ReadCertificate(path string) (*x509.Certificate, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if block.Type == "CERTIFICATE" {
			return x509.ParseCertificate(block.Bytes)
		}
	}
	return nil, fmt.Errorf("no certificate in %s (want PEM)", path)
}

// Remaining returns the part of a certificate's lifetime that is left: 1 when it is new, and 0 or
// less when it has expired.
func Remaining(cert *x509.Certificate, now time.Time) float64 {
	return float64(cert.NotAfter.Sub(now)) / float64(Lifetime(cert))
}

// Lifetime returns the time for which a certificate was issued, without the allowance for wrong clocks.
func Lifetime(cert *x509.Certificate) time.Duration {
	return max(cert.NotAfter.Sub(cert.NotBefore)-clockSkew, time.Second)
}

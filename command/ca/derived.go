package ca

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"fmt"
	"math/big"
	"time"
)

// Derive returns a further authority for a purpose, which is also its name. Its key follows from this one's, so all who
// have this authority agree on it, and store nothing more. Neither trusts the certificates of the other.
func (a *Authority) Derive(purpose string) (*Authority, error) {
	secret, err := x509.MarshalPKCS8PrivateKey(a.key)
	if err != nil {
		return nil, err
	}
	raw, err := hkdf.Key(sha256.New, secret, nil, purpose, 32)
	if err != nil {
		return nil, err
	}
	raw[0] &^= 1 // below the order of the curve
	key, err := ecdsa.ParseRawPrivateKey(elliptic.P256(), raw)
	if err != nil {
		return nil, err
	}
	own := &x509.Certificate{SerialNumber: big.NewInt(1), IsCA: true, BasicConstraintsValid: true,
		Subject:   pkix.Name{CommonName: purpose, Organization: []string{"Kilonova"}},
		NotBefore: a.certificate.NotBefore, NotAfter: a.certificate.NotAfter,
		KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign}
	der, err := x509.CreateCertificate(rand.Reader, own, own, key.Public(), key)
	if err != nil {
		return nil, fmt.Errorf("sign the certificate of %s: %w", purpose, err)
	}
	certificate, err := x509.ParseCertificate(der)
	return &Authority{certificate, key}, err
}

// End is the end of a connection that a certificate is for, as the last number of its extended key usage.
type End int

// Values of End: the side of a TLS connection that accepts it, and the side that opens it.
const (
	Accepting  End = 1
	Connecting End = 2
)

// SignEnd returns a certificate in DER for the key of csr, with names and without a role, that is for one end only.
func (a *Authority) SignEnd(end End, holder string, csr *x509.CertificateRequest, names []string,
	lifetime time.Duration) ([]byte, error) {
	t, err := template(holder, min(lifetime, time.Until(a.certificate.NotAfter)))
	if err != nil {
		return nil, err
	}
	forAgent(t, names)
	usage, err := asn1.Marshal([]asn1.ObjectIdentifier{{1, 3, 6, 1, 5, 5, 7, 3, int(end)}})
	if err != nil {
		return nil, err
	}
	// libvirt only warns of a wrong usage unless it is critical.
	t.ExtraExtensions = []pkix.Extension{{Id: asn1.ObjectIdentifier{2, 5, 29, 37}, Critical: true, Value: usage}}
	t.BasicConstraintsValid = true
	t.KeyUsage = 0 // with one, libvirt and QEMU demand key encipherment, which an elliptic key cannot do
	return x509.CreateCertificate(rand.Reader, t, a.certificate, csr.PublicKey, a.key)
}

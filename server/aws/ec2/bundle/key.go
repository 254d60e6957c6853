package bundle

import (
	"context"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/ec2s"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
)

// Certificate returns the certificate that bundles are encrypted for, in PEM. The first call makes it.
func Certificate(ctx context.Context, core nomadlike.Core) (string, error) {
	r, err := core.Read(ctx)
	if err != nil {
		return "", err
	}
	if k := ec2s.GetBundleKey(r); k != nil {
		return k.Certificate, nil
	}
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		return "", err
	}
	template := &x509.Certificate{Subject: pkix.Name{CommonName: "Kilonova bundles"}, NotBefore: time.Now(),
		NotAfter: time.Now().AddDate(100, 0, 0), KeyUsage: x509.KeyUsageKeyEncipherment}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return "", err
	}
	return ec2s.BundleKeyCreate.Propose(ctx, core, &ec2s.BundleKey{Private: x509.MarshalPKCS1PrivateKey(key),
		Certificate: string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))})
}

// Key returns the private key of the Certificate.
func Key(r state.Reader) (*rsa.PrivateKey, error) {
	k := ec2s.GetBundleKey(r)
	if k == nil {
		return nil, errUndecryptable
	}
	return x509.ParsePKCS1PrivateKey(k.Private)
}

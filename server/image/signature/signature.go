// Package signature verifies the signatures of images, in the form of Glance's img_signature properties,
// with the certificates that projects have stored.
package signature

import (
	"cmp"
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/rsa"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// The properties of a signed image.
const (
	propertySignature   = "img_signature"
	propertyHash        = "img_signature_hash_method"
	propertyKeyType     = "img_signature_key_type"
	propertyCertificate = "img_signature_certificate_uuid"
)

var hashes = map[string]crypto.Hash{
	"SHA-224": crypto.SHA224, "SHA-256": crypto.SHA256, "SHA-384": crypto.SHA384, "SHA-512": crypto.SHA512,
}

// Verifier checks images before they are used. It is safe for concurrent use.
type Verifier struct {
	core    nomadlike.Core
	digests *digests
}

// NewVerifier returns a verifier that reads the data of images from source.
func NewVerifier(core nomadlike.Core, source Source) *Verifier {
	return &Verifier{core, newDigests(source)}
}

// Verify returns KindInvalid unless an active image has no signature property, or a good signature by a
// certificate of its owner or of the project that uses it. With trusted, ids of certificates of that project,
// the image must be signed, by one of them or by a certificate that they have issued.
func (v *Verifier) Verify(ctx context.Context, project structs.ProjectID, img *images.Image, trusted []string) error {
	var missing []string
	for _, name := range []string{propertySignature, propertyHash, propertyKeyType, propertyCertificate} {
		if img.Properties[name] == "" {
			missing = append(missing, name)
		}
	}
	if len(trusted) == 0 && len(missing) == 4 {
		return nil
	}
	refuse := func(err error) error {
		return invalid("Signature verification for the image %s failed: %v.", img.ID, err)
	}
	if len(missing) > 0 {
		return refuse(fmt.Errorf("it lacks the properties %s", strings.Join(missing, ", ")))
	}
	rd, err := v.core.Read(ctx)
	if err != nil {
		return err
	}
	hash, check, err := checkOf(rd, project, img, trusted)
	if err != nil {
		return refuse(err)
	}
	digest, err := v.digests.of(ctx, img, hash)
	if err == nil && !check(digest) {
		err = refuse(errors.New("the signature does not fit the data and the certificate"))
	}
	return err
}

// checkOf returns the hash that an image's signature is of, and a function that verifies it. It reads no data.
func checkOf(rd state.Reader, project structs.ProjectID, img *images.Image,
	trusted []string) (crypto.Hash, func(digest []byte) bool, error) {
	p := img.Properties
	hash := hashes[p[propertyHash]]
	if hash == 0 {
		return 0, nil, fmt.Errorf("invalid %s %q (want SHA-224, SHA-256, SHA-384 or SHA-512)", propertyHash,
			p[propertyHash])
	}
	signature, err := base64.StdEncoding.DecodeString(strings.Join(strings.Fields(p[propertySignature]), ""))
	if err != nil {
		return 0, nil, fmt.Errorf("%s is not in base64", propertySignature)
	}
	id := strings.ToLower(p[propertyCertificate])
	stored := cmp.Or(images.GetCertificate(rd, project, id), images.GetCertificate(rd, img.ProjectID, id))
	if stored == nil {
		return 0, nil, fmt.Errorf("neither this project nor the image's has the certificate %s (want it stored with "+
			"'kilonova certificate create')", id)
	}
	signer, err := x509.ParseCertificate(stored.DER)
	if err != nil {
		return 0, nil, err
	}
	if now := time.Now(); now.Before(signer.NotBefore) || now.After(signer.NotAfter) {
		return 0, nil, fmt.Errorf("the certificate %s is valid from %s to %s", id,
			signer.NotBefore.Format(time.DateTime),
			signer.NotAfter.Format(time.DateTime))
	}
	if err := checkTrust(rd, project, stored.ProjectID, signer, trusted); err != nil {
		return 0, nil, err
	}
	keyType, check := keyOf(signer, hash, signature)
	switch {
	case check == nil:
		return 0, nil, fmt.Errorf("the certificate %s has a key of type %s (want RSA or ECDSA)", id,
			signer.PublicKeyAlgorithm)
	case keyType != p[propertyKeyType]:
		return 0, nil, fmt.Errorf("invalid %s %q (want %s, as the certificate has)", propertyKeyType,
			p[propertyKeyType], keyType)
	}
	return hash, check, nil
}

// keyOf returns the type of a certificate's key as images name it, and the check of a signature by it, or nil.
func keyOf(c *x509.Certificate, hash crypto.Hash, signature []byte) (keyType string, check func(digest []byte) bool) {
	switch key := c.PublicKey.(type) {
	case *rsa.PublicKey:
		return "RSA-PSS", func(digest []byte) bool { return rsa.VerifyPSS(key, hash, digest, signature, nil) == nil }
	case *ecdsa.PublicKey:
		return fmt.Sprintf("ECC_SECP%dR1", key.Params().BitSize), func(digest []byte) bool {
			return ecdsa.VerifyASN1(key, digest, signature)
		}
	}
	return "", nil
}

// checkTrust wants a chain from the signer to one of the project's trusted certificates, if it names any.
// The links are certificates of the project, or of the one that has stored the signer.
func checkTrust(rd state.Reader, project, signers structs.ProjectID, signer *x509.Certificate, trusted []string) error {
	if len(trusted) == 0 {
		return nil
	}
	options := x509.VerifyOptions{Roots: x509.NewCertPool(), Intermediates: x509.NewCertPool(),
		KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}}
	add := func(pool *x509.CertPool, stored *images.Certificate) {
		if c, err := x509.ParseCertificate(stored.DER); err == nil { // as it was when it was stored
			pool.AddCert(c)
		}
	}
	for _, id := range trusted {
		stored := images.GetCertificate(rd, project, strings.ToLower(id))
		if stored == nil {
			return images.NoCertificate(id)
		}
		add(options.Roots, stored)
	}
	for _, p := range []structs.ProjectID{project, signers} {
		for stored := range images.Certificates(rd, p) {
			add(options.Intermediates, stored)
		}
	}
	if _, err := signer.Verify(options); err != nil {
		return errors.New("its certificate is none of trusted_image_certificates, and has no valid chain to one")
	}
	return nil
}

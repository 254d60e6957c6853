package signature

import (
	"context"
	"crypto"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha512"
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/coretest"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/image/signature/signaturetest"
)

const (
	data           = "the disk"
	owner, another = "owner", "another"
)

// cloud has one image, of the project owner.
type cloud struct {
	*testing.T
	*Verifier
	data  string
	reads atomic.Int32
}

func newCloud(t *testing.T) *cloud {
	c := &cloud{T: t, data: data}
	c.Verifier = NewVerifier(coretest.New(), c)
	return c
}

func (c *cloud) Data(context.Context, *images.Image) (io.ReadCloser, error) {
	c.reads.Add(1)
	return io.NopCloser(strings.NewReader(c.data)), nil
}

func (c *cloud) store(project structs.ProjectID, s *signaturetest.Signer) string {
	stored, err := Store(c.Context(), c.core, project, "", "", s.PEM())
	require.NoError(c, err)
	return stored.ID
}

func (c *cloud) verify(project structs.ProjectID, properties map[string]string, trusted ...string) error {
	return c.Verify(c.Context(), project, &images.Image{ID: "image", ProjectID: owner, Size: int64(len(data)),
		SHA512: fmt.Sprintf("%x", sha512.Sum512([]byte(data))), Properties: properties}, trusted)
}

func (c *cloud) refuses(err error, reason string) {
	c.Helper()
	require.ErrorContains(c, err, reason)
	require.Equal(c, structs.KindInvalid, structs.KindOf(err))
}

func TestEachKeyAndHashTellsGoodSignaturesFromFalseOnes(t *testing.T) {
	t.Parallel()
	c := newCloud(t)
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	require.NoError(t, err)
	stranger := signaturetest.New(t, "stranger", signaturetest.Options{})
	for _, o := range []signaturetest.Options{{}, {Key: key}} {
		s := signaturetest.New(t, "signer", o)
		id := c.store(owner, s)
		for _, hash := range hashes {
			require.NoError(t, c.verify(another, s.Sign(t, strings.ToUpper(id), hash, data)))
			c.refuses(c.verify(owner, s.Sign(t, id, hash, "another disk")), "does not fit")
			require.Error(t, c.verify(owner, stranger.Sign(t, id, hash, data)))
		}
	}
	require.EqualValues(t, len(hashes)-1, c.reads.Load(), "each hash is computed once, and SHA-512 is known")
}

func TestRefusalsNameTheirCause(t *testing.T) {
	t.Parallel()
	c := newCloud(t)
	s := signaturetest.New(t, "signer", signaturetest.Options{})
	id := c.store(owner, s)
	expired := signaturetest.New(t, "old", signaturetest.Options{NotAfter: time.Now().Add(-time.Hour)})
	_, edwards, err := ed25519.GenerateKey(rand.Reader)
	require.NoError(t, err)
	require.NoError(t, c.verify(owner, nil), "an image needs no signature")
	for _, tc := range [][3]string{
		{propertySignature, "", "lacks the properties img_signature."},
		{propertySignature, "?", "not in base64"},
		{propertyHash, "MD5", `invalid img_signature_hash_method "MD5"`},
		{propertyKeyType, "RSA-PSS", "want ECC_SECP384R1"},
		{propertyCertificate, c.store("third", s), "neither this project nor the image's"},
		{propertyCertificate, c.store(owner, expired), "is valid from"},
		{propertyCertificate, c.store(owner, signaturetest.New(t, "e", signaturetest.Options{Key: edwards})),
			"want RSA or ECDSA"},
	} {
		properties := s.Sign(t, id, crypto.SHA256, data)
		properties[tc[0]] = tc[1]
		c.refuses(c.verify(owner, properties), tc[2])
	}
	c.refuses(c.Verify(t.Context(), owner, &images.Image{Size: 1, Properties: s.Sign(t, id, crypto.SHA256, "")}, nil),
		"has no SHA-512")
	require.Zero(t, c.reads.Load())
}

func TestDamagedDataIsNoVerdict(t *testing.T) {
	t.Parallel()
	c := newCloud(t)
	s := signaturetest.New(t, "signer", signaturetest.Options{})
	id := c.store(owner, s)
	c.data = "damaged"
	err := c.verify(owner, s.Sign(t, id, crypto.SHA256, c.data))
	require.Equal(t, structs.KindUnavailable, structs.KindOf(err))
	c.data = data
	require.NoError(t, c.verify(owner, s.Sign(t, id, crypto.SHA256, data)))
}

func TestTrustedCertificatesWantAChain(t *testing.T) {
	t.Parallel()
	c := newCloud(t)
	root := signaturetest.New(t, "root", signaturetest.Options{})
	link := signaturetest.New(t, "link", signaturetest.Options{Issuer: root})
	s := signaturetest.New(t, "signer", signaturetest.Options{Issuer: link})
	signed := s.Sign(t, c.store(owner, s), crypto.SHA512, data)
	trusted := c.store(another, root)

	c.refuses(c.verify(another, signed, trusted), "no valid chain")
	c.store(owner, link)
	require.NoError(t, c.verify(another, signed, trusted))
	require.NoError(t, c.verify(another, signed, c.store(another, s)), "the signer itself")
	c.refuses(c.verify(another, nil, trusted), "lacks the properties")
	c.refuses(c.verify(another, signed, c.store(owner, root)), "the project has no certificate")
	c.refuses(c.verify(another, signed, c.store(another, signaturetest.New(t, "root", signaturetest.Options{}))),
		"no valid chain")
}

func TestStoreTakesOneCertificateAsPeopleSaveIt(t *testing.T) {
	t.Parallel()
	c := newCloud(t)
	text := signaturetest.New(t, "signer", signaturetest.Options{}).PEM()
	for _, variant := range []string{"\uFEFF" + text, strings.ReplaceAll(text, "\n", "\r\n"), strings.TrimSpace(text),
		"Certificate:\n    Data:\n" + text + "\n# a comment\n"} {
		stored, err := Store(t.Context(), c.core, owner, "", "", variant)
		require.NoError(t, err, variant)
		require.Equal(t, "signer", stored.Name)
	}
	for variant, reason := range map[string]string{"": "has no certificate", text + text: "several",
		text + "-----BEGIN PRIVATE KEY-----":                             "private key",
		strings.ReplaceAll(text, "CERTIFICATE", "PUBLIC KEY"):            "has a PUBLIC KEY",
		"-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n": "cannot be read"} {
		_, err := Store(t.Context(), c.core, owner, "", "", variant)
		c.refuses(err, reason)
	}
	const id = "0b5d2c72-12cc-4ba6-a8d7-3ff5cc1d8cb8"
	for _, project := range []structs.ProjectID{owner, another} {
		_, err := Store(t.Context(), c.core, project, strings.ToUpper(id), "", text)
		require.NoError(t, err)
	}
	_, err := Store(t.Context(), c.core, owner, id, "", text)
	require.Equal(t, structs.KindConflict, structs.KindOf(err))
	for err = nil; err == nil; {
		_, err = Store(t.Context(), c.core, owner, "", "", text)
	}
	require.Equal(t, structs.KindQuota, structs.KindOf(err))
}

func TestADeletedCertificateVerifiesNothing(t *testing.T) {
	t.Parallel()
	c := newCloud(t)
	s := signaturetest.New(t, "signer", signaturetest.Options{})
	request := &images.CertificateDeleteRequest{ProjectID: owner, ID: c.store(owner, s)}
	_, err := images.CertificateDelete.Propose(t.Context(), c.core, request)
	require.NoError(t, err)
	c.refuses(c.verify(owner, s.Sign(t, request.ID, crypto.SHA512, data)), "neither this project")
	_, err = images.CertificateDelete.Propose(t.Context(), c.core, request)
	require.Equal(t, structs.KindNotFound, structs.KindOf(err))
}

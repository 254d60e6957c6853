package compute

import (
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha1"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/base64"
	"encoding/hex"
	"encoding/pem"
	"fmt"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"golang.org/x/crypto/ssh"
	"software.sslmate.com/src/go-pkcs12"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
)

// The types of a keypair.
const (
	keypairSSH  = "ssh"
	keypairX509 = "x509"
)

const (
	generatedBits    = 2048
	generatedComment = "Generated-by-Nova" // scripts search for it
)

func invalidKeypair(reason string) error {
	return invalid("Keypair data is invalid: %s", reason)
}

// generateKeypair returns an RSA pair of the keypair's type. SSH keys are in the formats of
// ssh-keygen.
func generateKeypair(k *instances.Keypair) (private, public string, err error) {
	key, err := rsa.GenerateKey(rand.Reader, generatedBits)
	if err != nil {
		return "", "", err
	}
	if k.Type == keypairX509 {
		return certify(key, string(k.UserID), k.CreatedAt.Time())
	}
	pub, err := ssh.NewPublicKey(&key.PublicKey)
	if err != nil {
		return "", "", err
	}
	block := pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(key)})
	return string(block), strings.TrimSpace(string(ssh.MarshalAuthorizedKey(pub))) + " " + generatedComment, nil
}

var (
	oidAlternativeName = asn1.ObjectIdentifier{2, 5, 29, 17}
	oidPrincipalName   = asn1.ObjectIdentifier{1, 3, 6, 1, 4, 1, 311, 20, 2, 3}
)

// certify returns a self-signed certificate by which a user logs in to WinRM. As in Nova, the
// private half is a PKCS #12 file with an empty password, in base64.
func certify(key *rsa.PrivateKey, user string, now time.Time) (private, public string, err error) {
	type otherName struct {
		Type  asn1.ObjectIdentifier
		Value string `asn1:"tag:0,explicit,utf8"`
	}
	names, err := asn1.Marshal(struct {
		Name otherName `asn1:"tag:0"`
	}{otherName{oidPrincipalName, user + "@localhost"}})
	if err != nil {
		return "", "", err
	}
	template := &x509.Certificate{Subject: pkix.Name{CommonName: user}, NotBefore: now, NotAfter: now.AddDate(10, 0, 0),
		ExtKeyUsage:     []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
		ExtraExtensions: []pkix.Extension{{Id: oidAlternativeName, Value: names}}}
	der, err := x509.CreateCertificate(rand.Reader, template, template, &key.PublicKey, key)
	if err != nil {
		return "", "", err
	}
	file, err := pkcs12.Modern2023.Encode(key, &x509.Certificate{Raw: der}, nil, "")
	block := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
	return base64.StdEncoding.EncodeToString(file), string(block), err
}

// control returns the first control character in a public key that is not among the allowed ones.
// Such characters would reach the authorized_keys of guests and the terminals of administrators.
func control(public, allowed string) (rune, bool) {
	i := strings.IndexFunc(public, func(r rune) bool {
		return unicode.IsControl(r) && !strings.ContainsRune(allowed, r)
	})
	if i < 0 {
		return 0, false
	}
	r, _ := utf8.DecodeRuneInString(public[i:])
	return r, true
}

// fingerprint checks a public key and returns its fingerprint in Nova's form: the MD5 of an SSH
// key, or the SHA-1 of a certificate. People compare keys by it; no security depends on these
// hashes.
func fingerprint(kind, public string) (string, error) {
	if kind == keypairX509 {
		if c, ok := control(public, "\t\r\n"); ok {
			return "", invalidKeypair(fmt.Sprintf("failed to generate X509 fingerprint. Error message: it has the "+
				"control character %U", c))
		}
		block, _ := pem.Decode([]byte(public))
		if block == nil {
			return "", invalidKeypair("failed to generate X509 fingerprint. Error message: no PEM block was found")
		}
		cert, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return "", invalidKeypair("failed to generate X509 fingerprint. Error message: " + err.Error())
		}
		sum := sha1.Sum(cert.Raw)
		return colons(sum[:]), nil
	}
	return sshFingerprint(public)
}

func colons(sum []byte) string {
	pairs := make([]string, len(sum))
	for i, b := range sum {
		pairs[i] = hex.EncodeToString([]byte{b})
	}
	return strings.Join(pairs, ":")
}

package authority

import (
	"cmp"
	"crypto"
	"crypto/rsa"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"net"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/authorities"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Request describes a certificate.
type Request struct {
	Name      string            // its common name
	Usage     authorities.Usage // "" is authorities.Client
	Days      int               // 0 is a year
	User      string            // name or id of its holder; "" is the caller
	Keystone  Keystone          // knows User; nil with the built-in Identity service
	PublicKey crypto.PublicKey
	// DNSNames and Addresses are the alternative names. Those of a server also get Name.
	DNSNames  []string
	Addresses []net.IP
}

// MaxDays is the longest life of a certificate.
const MaxDays = 3650

const maxName, maxCSR = 64, 8 << 10

var extendedUsages = map[authorities.Usage]x509.ExtKeyUsage{authorities.Client: x509.ExtKeyUsageClientAuth,
	authorities.Server: x509.ExtKeyUsageServerAuth, authorities.Signing: x509.ExtKeyUsageCodeSigning}

// FromCSR returns the key, common name and alternative names of a signing request in PEM.
func FromCSR(text string) (Request, error) {
	block, _ := pem.Decode([]byte(strings.TrimPrefix(text, "\uFEFF")))
	switch {
	case block == nil || !strings.HasSuffix(block.Type, "CERTIFICATE REQUEST"):
		return Request{}, invalid("the text has no signing request (want -----BEGIN CERTIFICATE REQUEST-----)")
	case len(block.Bytes) > maxCSR:
		return Request{}, invalid("the signing request has %d bytes (want at most %d)", len(block.Bytes), maxCSR)
	}
	csr, err := x509.ParseCertificateRequest(block.Bytes)
	if err != nil {
		return Request{}, invalid("the signing request cannot be read: %v", err)
	}
	if key, ok := csr.PublicKey.(*rsa.PublicKey); ok && (key.N.BitLen() < 2048 || key.N.BitLen() > 8192) {
		return Request{}, invalid("the RSA key has %d bits (want 2048 to 8192)", key.N.BitLen())
	}
	if err := csr.CheckSignature(); err != nil {
		return Request{}, invalid("the signing request has a wrong signature: %v", err)
	}
	if len(csr.EmailAddresses)+len(csr.URIs) > 0 {
		return Request{}, invalid("the signing request has mail addresses or URIs (want DNS names and IP addresses)")
	}
	return Request{Name: csr.Subject.CommonName, PublicKey: csr.PublicKey, DNSNames: csr.DNSNames,
		Addresses: csr.IPAddresses}, nil
}

// CheckName returns KindInvalid if a certificate cannot have the common name.
func CheckName(name string) error {
	if name == "" || utf8.RuneCountInString(name) > maxName || strings.ContainsFunc(name, unicode.IsControl) {
		return invalid("invalid name %q (want 1 to %d printable characters)", name, maxName)
	}
	return nil
}

func (r Request) template(now time.Time) (*x509.Certificate, error) {
	if err := CheckName(r.Name); err != nil {
		return nil, err
	}
	usage, known := extendedUsages[cmp.Or(r.Usage, authorities.Client)]
	switch {
	case !known:
		return nil, invalid("invalid usage %q (want client, server or signing)", r.Usage)
	case r.Days < 0 || r.Days > MaxDays:
		return nil, invalid("invalid number of days %d (want 1 to %d)", r.Days, MaxDays)
	}
	if r.Usage == authorities.Server {
		if err := r.nameHost(); err != nil {
			return nil, err
		}
	}
	return &x509.Certificate{Subject: pkix.Name{CommonName: r.Name}, NotBefore: now.Add(-backdate),
		NotAfter: now.AddDate(0, 0, cmp.Or(r.Days, 365)).Truncate(time.Second), BasicConstraintsValid: true,
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{usage}, DNSNames: r.DNSNames,
		IPAddresses: r.Addresses}, nil
}

// nameHost adds the common name to the alternative names, because TLS clients read only those, and checks them.
func (r *Request) nameHost() error {
	ip := net.ParseIP(r.Name)
	switch {
	case ip != nil && !slices.ContainsFunc(r.Addresses, ip.Equal):
		r.Addresses = append([]net.IP{ip}, r.Addresses...)
	case ip == nil && !slices.ContainsFunc(r.DNSNames, func(n string) bool { return strings.EqualFold(n, r.Name) }):
		r.DNSNames = append([]string{r.Name}, r.DNSNames...)
	}
	for _, name := range r.DNSNames {
		if !networks.ValidDNSName(strings.ToLower(strings.TrimPrefix(name, "*.")) + ".") {
			return invalid(`invalid name of a server %.80q (want an IP address, or a host name such as `+
				`"web.example.org" or "*.example.org")`, name)
		}
	}
	return nil
}

func invalid(format string, args ...any) error {
	return structs.Errorf(structs.KindInvalid, format, args...)
}

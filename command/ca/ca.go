// Package ca is a small certificate authority for TLS between the agents of a cluster.
package ca

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"net"
	"net/url"
	"slices"
	"time"
)

// Role is the purpose of a certificate, and the first label of the name in it.
type Role string

// The roles.
const (
	Server Role = "server" // accepted as a server with verify_server_hostname
	Client Role = "client" // a compute host
	CLI    Role = "cli"    // command line tools, for agents with verify_https_client
)

// Name returns the DNS name in the certificates of a role in a region.
func (r Role) Name(region string) string { return string(r) + "." + region + ".kilonova" }

// Authority can issue certificates.
type Authority struct {
	certificate *x509.Certificate
	key         crypto.Signer
}

// Pair is a certificate and its key in PEM.
type Pair struct {
	Certificate, Key []byte
}

// clockSkew is how long before now a certificate becomes valid, for machines whose clocks are slow.
const clockSkew = 5 * time.Minute

// New creates an authority, and returns it with the pair that Load reads.
func New(commonName string, lifetime time.Duration) (*Authority, Pair, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, Pair{}, fmt.Errorf("generate a key: %w", err)
	}
	template, err := template(commonName, lifetime)
	if err != nil {
		return nil, Pair{}, err
	}
	template.IsCA, template.BasicConstraintsValid = true, true
	template.MaxPathLenZero = true
	template.KeyUsage = x509.KeyUsageCertSign | x509.KeyUsageCRLSign | x509.KeyUsageDigitalSignature
	pair, err := sign(template, template, key, key)
	if err != nil {
		return nil, Pair{}, err
	}
	authority, err := Load(pair)
	return authority, pair, err
}

// Load returns the authority with this certificate and key.
func Load(pair Pair) (*Authority, error) {
	both, err := tls.X509KeyPair(pair.Certificate, pair.Key)
	if err != nil {
		return nil, fmt.Errorf("not a CA's certificate and key: %w", err)
	}
	signer, ok := both.PrivateKey.(crypto.Signer)
	switch {
	case !ok:
		return nil, errors.New("the CA's key cannot sign")
	case !both.Leaf.IsCA:
		return nil, fmt.Errorf("the certificate of %q is not a CA's", both.Leaf.Subject.CommonName)
	}
	return &Authority{certificate: both.Leaf, key: signer}, nil
}

// Request describes a certificate.
type Request struct {
	Roles    []Role // at least one
	Region   string
	Names    []string   // additional DNS names and IP addresses
	URIs     []*url.URL // of hosts
	Lifetime time.Duration
}

// LocalNames are the names by which tools on the same machine reach an agent.
var LocalNames = []string{"localhost", "127.0.0.1", "::1"}

// Issue creates a certificate for both ends of TLS connections, because agents call each other. It
// is always valid for localhost, too, for tools on the same machine.
func (a *Authority) Issue(r Request) (Pair, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return Pair{}, fmt.Errorf("generate a key: %w", err)
	}
	r.Names = slices.Concat(LocalNames, r.Names)
	template, err := r.template()
	if err != nil {
		return Pair{}, err
	}
	if template.NotAfter.After(a.certificate.NotAfter) {
		return Pair{}, fmt.Errorf("the CA expires on %s, before the certificate on %s (want fewer days, or a new CA)",
			a.certificate.NotAfter.Format(time.DateOnly), template.NotAfter.Format(time.DateOnly))
	}
	return sign(template, a.certificate, key, a.key)
}

func (r Request) template() (*x509.Certificate, error) {
	if len(r.Roles) == 0 || r.Region == "" {
		return nil, errors.New("a certificate needs a role and a region")
	}
	template, err := template(r.Roles[0].Name(r.Region), r.Lifetime)
	if err != nil {
		return nil, err
	}
	for _, role := range r.Roles {
		template.DNSNames = append(template.DNSNames, role.Name(r.Region))
	}
	template.URIs = r.URIs
	forAgent(template, r.Names)
	return template, nil
}

// forAgent makes a certificate one for both ends of a connection, and adds addresses and host names.
func forAgent(template *x509.Certificate, names []string) {
	template.KeyUsage = x509.KeyUsageDigitalSignature
	template.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}
	for _, name := range names {
		if ip := net.ParseIP(name); ip != nil {
			template.IPAddresses = append(template.IPAddresses, ip)
		} else {
			template.DNSNames = append(template.DNSNames, name)
		}
	}
}

func template(commonName string, lifetime time.Duration) (*x509.Certificate, error) {
	if lifetime <= 0 {
		return nil, errors.New("invalid lifetime of a certificate (want more than 0)")
	}
	serial, err := rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 127))
	if err != nil {
		return nil, fmt.Errorf("generate a serial number: %w", err)
	}
	now := time.Now()
	return &x509.Certificate{SerialNumber: serial, Subject: pkix.Name{
		CommonName: commonName, Organization: []string{"Kilonova"}},
		NotBefore: now.Add(-clockSkew), NotAfter: now.Add(lifetime)}, nil
}

func sign(template, parent *x509.Certificate, key *ecdsa.PrivateKey, parentKey crypto.Signer) (Pair, error) {
	der, err := x509.CreateCertificate(rand.Reader, template, parent, key.Public(), parentKey)
	if err != nil {
		return Pair{}, fmt.Errorf("sign the certificate: %w", err)
	}
	keyDER, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return Pair{}, fmt.Errorf("encode the key: %w", err)
	}
	return Pair{
		Certificate: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}),
		Key:         pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyDER}),
	}, nil
}
